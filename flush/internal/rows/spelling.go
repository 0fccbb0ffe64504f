package rows

import (
	"encoding/json"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/lockkeeper/lockkeeper/flush/internal/value"
)

// A missing field becomes NULL. That destroys a value if the application has only written the field in
// another way, so such a key is parked. If a key has none of the mapped fields, weaker hints count too.

// envelopes are the usual names of a field that wraps the other fields of the same object. The script others
// of package source returns their values.
var envelopes = []string{"attributes", "data", "fields", "payload"}

// checkMissingField returns an error if a hash or an entry of a stream has a missing field in another
// spelling or wrapping. others are its fields that are not mapped: name, value, name, value. noneFound says
// that it has no mapped field at all.
func checkMissingField(field string, others []string, noneFound bool) error {
	for pair := range slices.Chunk(others, 2) {
		name := pair[0]
		if isRespelled(field, name, noneFound) {
			return fmt.Errorf("it is missing, but there is a field %s: name that field in the mapping, or change how the application writes it", value.Show(name))
		}
		if (noneFound || slices.Contains(envelopes, name)) && hasMember(pair[1], field) {
			return fmt.Errorf("it is missing, but the field %s has it inside %s: map that field to a json column, or change how the application writes it",
				value.Show(name), value.Show(pair[1]))
		}
	}
	return nil
}

// checkMissingPath is checkMissingField for a path that leads to no value in a valid JSON text. mapped are the
// paths of all columns.
func checkMissingPath(document, path string, mapped []string, noneFound bool) error {
	raw, rest := followPath(json.RawMessage(document), path)
	parent := strings.TrimSuffix(path, rest)
	name, _, _ := strings.Cut(rest, ".")
	var object map[string]json.RawMessage
	isObject, inEnvelope := json.Unmarshal(raw, &object) == nil, false
	for _, other := range slices.Sorted(maps.Keys(object)) {
		isMapped := other != rest && slices.ContainsFunc(mapped, func(p string) bool { return strings.HasPrefix(p+".", parent+other+".") })
		if !isMapped && (other == rest || isRespelled(name, other, noneFound)) {
			return fmt.Errorf("it is missing, but the JSON has a member %s: correct the path in the mapping, or change how the application writes it", value.Show(other))
		}
		inEnvelope = inEnvelope || (!isMapped && slices.Contains(envelopes, other) && hasMember(string(object[other]), name))
	}
	if inEnvelope || ((noneFound || !isObject) && hasMember(string(raw), name)) {
		return fmt.Errorf("it is missing, but the JSON has it wrapped in %s: correct the path in the mapping, or change how the application writes it", value.Show(string(raw)))
	}
	return nil
}

// followPath follows a path through objects. It returns the last value that it has reached, and the rest of the
// path, which is "" if it has found the value.
func followPath(raw json.RawMessage, path string) (reached json.RawMessage, rest string) {
	if path == "." {
		return raw, ""
	}
	for {
		name, next, more := strings.Cut(path, ".")
		var object map[string]json.RawMessage
		if json.Unmarshal(raw, &object) != nil || object[name] == nil {
			if path == "" { // the path ends with a point, and names a member without a name
				path = "."
			}
			return raw, path
		}
		if raw, path = object[name], next; !more {
			return raw, ""
		}
	}
}

// isRespelled reports whether name is the field in another case, with other separators, or inside the quotes or
// bytes of a serializer. With weak, any prefix or suffix that is set apart counts, as in "user.name" or "_name".
func isRespelled(field, name string, weak bool) bool {
	if field = fold(field); field == "" {
		return false
	}
	isWrapped := !utf8.ValidString(name) || strings.ContainsFunc(name, func(r rune) bool { return r == '"' || r == '\'' || !unicode.IsPrint(r) })
	if last := len(name) - 1; isWrapped && name[last] >= utf8.RuneSelf && hasWord(fold(name[:last]+string(name[last]&0x7f)), field) {
		return true // Kryo ends a text by setting the highest bit of its last byte
	}
	if isSame := fold(name) == field || fold(strings.ReplaceAll(name, ".", "_")) == field; isSame || (!isWrapped && !weak) {
		return isSame
	}
	return hasWord(fold(name), field) || hasWord(fold(strings.ReplaceAll(name, "\x00", "")), field) // the second one is for UTF-16
}

// fold returns a name in lower case and without the separators before its inner letters, so that user_name,
// userName and User-Name are the same. _name and 1_2 keep theirs.
func fold(name string) string {
	name = strings.ToLower(strings.TrimSpace(name))
	if !strings.ContainsAny(name, "_- ") {
		return name
	}
	var folded strings.Builder
	previous := rune(0)
	for i, r := range name {
		if r == '_' || r == '-' || r == ' ' {
			next, _ := utf8.DecodeRuneInString(name[i+1:])
			if isInWord(previous) && isInWord(next) && (unicode.IsLetter(previous) || unicode.IsLetter(next)) {
				continue
			}
		}
		folded.WriteRune(r)
		previous = r
	}
	return folded.String()
}

func isInWord(r rune) bool { return unicode.IsLetter(r) || unicode.IsDigit(r) }

// hasWord reports whether text has the word with no letter or digit next to it.
func hasWord(text, word string) bool {
	for from := 0; ; from++ {
		i := strings.Index(text[from:], word)
		if i < 0 {
			return false
		}
		from += i
		before, _ := utf8.DecodeLastRuneInString(text[:from])
		after, _ := utf8.DecodeRuneInString(text[from+len(word):])
		if !isInWord(before) && !isInWord(after) {
			return true
		}
	}
}

// memberName matches the name of a member in JSON, also in JSON that is itself inside a JSON string.
var memberName = regexp.MustCompile(`"([^"\\]+)\\*"\s*:`)

// hasMember reports whether text has JSON with a member of this name, at any depth.
func hasMember(text, name string) bool {
	for name = fold(name); ; {
		at := memberName.FindStringSubmatchIndex(text)
		if at == nil {
			return false
		}
		if fold(text[at[2]:at[3]]) == name {
			return true
		}
		text = text[at[1]:]
	}
}
