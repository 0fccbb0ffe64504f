package config

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"regexp"
	"slices"
	"strings"

	"go.yaml.in/yaml/v4"
	"go.yaml.in/yaml/v4/plugin/loaderlimits"

	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/textfile"
	"github.com/lockkeeper/lockkeeper/internal/setting"
)

// maxEntries is how many jobs or mappings a file can have.
const maxEntries = 2000

// maxDepth is the maximum nesting depth of YAML collections.
const maxDepth = 20

// A reader decodes a syntax tree and collects errors.
type reader struct {
	file   string
	lines  []string // of the file
	levels []level  // of this kind of file
	errors []Error
	keys   []*node // the setting "keys" of each mapping

	questions int // how many of the errors ask for a required setting
}

// parse returns the root of the file's only YAML document, or nil after recording an error.
func (r *reader) parse(text []byte) *node {
	if crontabEntryLine.Match(text) && !scheduleKeyLine.Match(text) && !flushKeyLine.Match(text) {
		r.fail(nil, "this is a crontab, not YAML; pass it to the schedule or doctor command with --crontab instead of -f")
		return nil
	}

	r.lines = strings.Split(string(text), "\n")
	masked := maskCharacters(string(text))
	if e := textfile.CheckEncoding(masked); e != nil {
		r.failAt(e.Line, e.Column, e.Message)
		return nil
	}

	// Allow duplicate keys here, so that they are reported later along with the other errors.
	loader, err := yaml.NewLoader(bytes.NewReader(masked), yaml.WithUniqueKeys(false),
		yaml.WithPlugin(loaderlimits.New(loaderlimits.DepthFunc(checkDepth))))

	var body *node
	for err == nil {
		var document node
		if err = loader.Load(&document); err != nil || len(document.Content) == 0 {
			continue
		}

		switch root := document.Content[0]; {
		case formOf(root) == isNothing:
		case body != nil:
			r.fail(root, "only one YAML document is allowed per file; remove the --- separator or split the file")
			return nil
		default:
			body = root
		}
	}

	if !errors.Is(err, io.EOF) {
		r.syntax(err)
		return nil
	}

	if body == nil {
		r.fail(nil, "the file is empty")
		return nil
	}

	if scalar := findMasked(body); scalar != nil {
		r.failAtMasked(scalar)
		return nil
	}

	r.checkTypography(body)
	return body
}

func checkDepth(levels int, _ *yaml.DepthContext) error {
	if levels > maxDepth {
		return fmt.Errorf("nested more than %d levels deep", maxDepth)
	}

	return nil
}

// An entry is a key-value pair of a YAML mapping.
type entry struct {
	name  string
	key   *node
	value *node
}

// entries returns a node's key-value pairs in file order, rejecting duplicate keys. what names the node in errors.
func (r *reader) entries(n *node, what string) []entry {
	if formOf(n) != isObject {
		r.failWithHint(n, "%s: expected \"key: value\" pairs, got %s", what, formOf(n))
		return nil
	}

	var list []entry
	first := make(map[string]int)
	for pair := range slices.Chunk(n.Content, 2) {
		key, value := pair[0], pair[1]
		name, ok := r.key(key)
		if !ok {
			continue
		}

		// A full-width colon makes the value part of the key, as in {id：int64} or id：{type: int64}.
		_, swallowed, hasFullWidthColon := strings.Cut(name, "：")
		if hasFullWidthColon && key.Style == 0 && (formOf(value) == isNothing || strings.Contains(swallowed, "{")) {
			r.fail(key, "%s", fullWidthColon.hint)
			continue
		}

		// Without a space, so does an ASCII colon. The error omits the key, which may now contain a password.
		if strings.Contains(name, ":") && key.Style == 0 && formOf(value) == isNothing {
			r.fail(key, "%s", missingSpace)
			continue
		}

		if line, twice := first[name]; twice {
			r.fail(key, "duplicate key %q, first set on line %d; remove one of them", name, line)
			continue
		}

		first[name], _ = position(key)
		list = append(list, entry{name, key, value})
	}

	return list
}

// key returns the text of a mapping's key.
func (r *reader) key(n *node) (string, bool) {
	switch f := formOf(n); {
	case n.Tag == "!!merge" || f == isReference:
		r.fail(n, "merge keys (<<), anchors and aliases are not supported; repeat the settings instead")
	case n.Kind != yaml.ScalarNode || f == isLines || f == hasTag:
		r.fail(n, "%s can't be a key", f)
	default:
		return n.Value, true
	}

	return "", false
}

// object returns a node's entries by name, and records an error for each key that isn't in known.
func (r *reader) object(n *node, what string, known ...string) map[string]entry {
	byName := make(map[string]entry)
	for _, e := range r.entries(n, what) {
		if !slices.Contains(known, e.name) {
			r.failWithHint(e.key, "unknown key %q%s", e.name, r.unknownKeyHint(e.name, known))
			// Read a misspelled key as the intended one. Otherwise, later checks would suggest ways to do without that
			// setting, some of which lose data.
			e.name = setting.Similar(e.name, known)
			if _, isSet := byName[e.name]; isSet || e.name == "" {
				continue
			}
		}

		byName[e.name] = e
	}

	return byName
}

// list returns the items of a list of objects. Error messages suggest first as each item's first key.
func (r *reader) list(e entry, first string) []*node {
	if formOf(e.value) != isList {
		r.failWithHint(e.value, "%s: expected a list, got %s; begin each item with \"- %s:\"", e.name, formOf(e.value), first)
		return nil
	}

	switch n := len(e.value.Content); {
	case n == 0:
		r.fail(e.value, "%s: must not be empty", e.name)
	case n > maxEntries:
		r.fail(e.value, "%s: %d entries exceed the limit of %d; split the file", e.name, n, maxEntries)
		return nil
	}

	return e.value.Content
}

// requireKeys records an error at n for each name that is missing from its entries.
func (r *reader) requireKeys(n *node, entries map[string]entry, format string, names ...string) {
	if formOf(n) != isObject {
		return // already reported
	}

	for _, name := range names {
		if _, ok := entries[name]; !ok {
			r.fail(n, format, name)
		}
	}
}

// usualNumber matches the numbers that are rejected where a string is expected. Others, such as 08 and 12e4, are
// accepted as names.
var usualNumber = regexp.MustCompile(`^-?(0|[1-9]\d{0,17})(\.\d+)?$`)

// text returns a nonempty string value, or "" after recording an error.
func (r *reader) text(e entry) string {
	switch f := formOf(e.value); {
	case f == isText && e.value.Value == "":
		r.fail(e.value, "%s: must not be empty", e.name)
	case f == isText, f == isNumber && !usualNumber.MatchString(e.value.Value):
		return e.value.Value
	case f == isNumber, f == isBoolean:
		r.fail(e.value, "%s: expected a string, got %s; put it in quotes: %q", e.name, f, e.value.Value)
	case f == isObject && e.value.Style&yaml.FlowStyle != 0: // such as {id}
		r.fail(e.value, "%s: expected a string, got %s; put the value in quotes", e.name, f)
	default:
		r.fail(e.value, "%s: expected a string, got %s", e.name, f)
	}

	return ""
}
