package rows

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
)

var plainName = regexp.MustCompile(`^[A-Za-z_][A-Za-z0-9_]{0,62}$`)

// A Pattern matches the names of keys: literal, part, literal, part, ..., literal.
type Pattern struct {
	Literals []string // one more than Parts
	Parts    []string // their names
	colons   []bool   // whether the part takes colons
}

// ParsePattern parses a pattern as flush.Mapping.Keys describes it.
func ParsePattern(text string) (*Pattern, error) {
	p := &Pattern{}
	seen := make(map[string]bool)
	rest := text
	for {
		literal, after, found := cutPart(rest)
		if strings.HasPrefix(after, "}") {
			return nil, fmt.Errorf("key pattern %q: a } without its {; }} stands for a brace in the key", text)
		}
		p.Literals = append(p.Literals, literal)
		if !found {
			break
		}
		name, tail, closed := strings.Cut(after[1:], "}")
		name, colons := strings.CutSuffix(name, "*")
		switch {
		case !closed:
			return nil, fmt.Errorf("key pattern %q: a { without its }", text)
		case !plainName.MatchString(name):
			return nil, fmt.Errorf("key pattern %q: part {%s}: a name has only letters, digits and underscores", text, name)
		case seen[name]:
			return nil, fmt.Errorf("key pattern %q: part {%s} is there twice", text, name)
		case len(p.Parts) > 0 && literal == "":
			return nil, fmt.Errorf("key pattern %q: nothing between two parts", text)
		}
		seen[name] = true
		p.Parts = append(p.Parts, name)
		p.colons = append(p.colons, colons)
		rest = tail
	}
	if len(p.Parts) == 0 {
		return nil, fmt.Errorf("key pattern %q: it needs a part, such as {id}", text)
	}
	return p, nil
}

// cutPart cuts a pattern before the first brace that is not doubled. In the literal text before
// it, a doubled brace becomes one.
func cutPart(text string) (literal, rest string, found bool) {
	var b strings.Builder
	for {
		i := strings.IndexAny(text, "{}")
		if i < 0 {
			return b.String() + text, "", false
		}
		b.WriteString(text[:i])
		if i+1 == len(text) || text[i+1] != text[i] {
			return b.String(), text[i:], true
		}
		b.WriteByte(text[i])
		text = text[i+2:]
	}
}

// Match returns the parts of a key, or false if the pattern does not fit.
func (p *Pattern) Match(key string) ([]string, bool) {
	rest, ok := strings.CutPrefix(key, p.Literals[0])
	if !ok {
		return nil, false
	}
	parts := make([]string, len(p.Parts))
	for i := range p.Parts {
		literal := p.Literals[i+1]
		end := len(rest)
		switch {
		case i+1 < len(p.Parts):
			end = strings.Index(rest, literal)
		case !strings.HasSuffix(rest, literal):
			return nil, false
		default:
			end -= len(literal)
		}
		if end <= 0 || !p.colons[i] && strings.Contains(rest[:end], ":") {
			return nil, false
		}
		parts[i] = rest[:end]
		rest = rest[end+len(literal):]
	}
	return parts, true
}

// Covers reports whether p matches every key that other matches. It recognizes the simple
// cases of flush.Mapping.Covers.
func (p *Pattern) Covers(other *Pattern) bool {
	if !slices.Equal(p.Literals, other.Literals) {
		return false
	}
	for i := range p.colons {
		if other.colons[i] && !p.colons[i] {
			return false
		}
	}
	return true
}

// Key returns the key that has these parts.
func (p *Pattern) Key(parts []string) string {
	var b strings.Builder
	for i, part := range parts {
		b.WriteString(p.Literals[i])
		b.WriteString(part)
	}
	b.WriteString(p.Literals[len(parts)])
	return b.String()
}
