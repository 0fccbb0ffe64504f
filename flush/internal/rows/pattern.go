package rows

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
)

// plainName matches a valid name for a part: an identifier of up to 63 characters.
var plainName = regexp.MustCompile(`^[A-Za-z_][A-Za-z0-9_]{0,62}$`)

// A Pattern matches Redis keys, item names or values. It alternates between literal text and named placeholders, called
// parts. For example, "user:{id}:likes" has the literals "user:" and ":likes", and the part "id".
type Pattern struct {
	Text        string   // the pattern as written in the config
	Literals    []string // the text around the parts; it has one more element than Parts
	Parts       []string // the names of the parts
	allowsColon []bool   // for each part, whether it may contain colons
	hasStar     []bool   // for each part, whether it was written as {name*}, which allows colons and backtracking
}

// ParsePattern parses a pattern as flush.Mapping.Keys describes it.
func ParsePattern(text string) (*Pattern, error) { return parsePattern("key", text) }

// parsePattern parses a pattern. label, such as "key", names the setting in error messages.
func parsePattern(label, text string) (*Pattern, error) {
	p := &Pattern{Text: text}
	rest := text
	for {
		literal, after, found := cutPart(rest)
		if strings.HasPrefix(after, "}") {
			return nil, fmt.Errorf("%s pattern %q: unmatched }; use }} for a literal brace", label, text)
		}
		p.Literals = append(p.Literals, literal)
		if !found {
			break
		}
		name, tail, closed := strings.Cut(after[1:], "}")
		name, hasStar := strings.CutSuffix(name, "*")
		switch {
		case !closed:
			return nil, fmt.Errorf("%s pattern %q: unmatched {", label, text)
		case !plainName.MatchString(name):
			return nil, fmt.Errorf("%s pattern %q: part {%s}: a name may contain only letters, digits and underscores", label, text, name)
		case slices.Contains(p.Parts, name):
			return nil, fmt.Errorf("%s pattern %q: part {%s} appears twice", label, text, name)
		case len(p.Parts) > 0 && literal == "":
			return nil, fmt.Errorf("%s pattern %q: two parts need a separator between them", label, text)
		}
		p.Parts = append(p.Parts, name)
		p.allowsColon = append(p.allowsColon, hasStar)
		p.hasStar = append(p.hasStar, hasStar)
		rest = tail
	}
	if text == "" {
		return nil, errors.New(`key pattern "": it needs a name, or a part such as {id}`)
	}
	return p, nil
}

// ParseItemPattern parses a pattern for item names, or for values if isValue is set. It returns nil if text is empty.
// All parts may contain colons, except in a name pattern that has a colon itself.
func ParseItemPattern(text string, isValue bool) (*Pattern, error) {
	if text == "" {
		return nil, nil
	}
	p, err := parsePattern("each:", text)
	if err != nil {
		return nil, err
	}
	if isValue || !strings.Contains(text, ":") {
		for i := range p.allowsColon {
			p.allowsColon[i] = true
		}
	}
	return p, nil
}

// IsFixed reports whether the pattern is the name of one key.
func (p *Pattern) IsFixed() bool { return len(p.Parts) == 0 }

// WildcardHint returns a hint if a fixed key contains a *, which was probably meant as a wildcard. Otherwise it
// returns "".
func (p *Pattern) WildcardHint() string {
	if !p.IsFixed() || !strings.Contains(p.Text, "*") {
		return ""
	}
	meant := strings.Replace(p.Text, "*", "{id}", 1)
	for n := 2; strings.Contains(meant, "*"); n++ {
		meant = strings.Replace(meant, "*", fmt.Sprintf("{id%d}", n), 1)
	}
	return fmt.Sprintf("* is not a wildcard in keys, so %q matches only that literal key: write keys: %q, with a column name in the braces", p.Text, meant)
}

// isWhole reports whether the pattern is one part, and nothing else.
func (p *Pattern) isWhole() bool {
	return len(p.Parts) == 1 && p.Literals[0] == "" && p.Literals[1] == ""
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

// Covers reports whether p matches every key that other matches. It recognizes only simple cases: other must be a fixed
// key, or have the same literals as p.
func (p *Pattern) Covers(other *Pattern) bool {
	if other.IsFixed() {
		_, matches := p.MatchDirectly(other.Literals[0])
		return matches
	}
	if !slices.Equal(p.Literals, other.Literals) {
		return false
	}
	for i := range p.allowsColon {
		if other.allowsColon[i] && !p.allowsColon[i] {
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
