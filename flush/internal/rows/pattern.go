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
	Text     string     // the pattern as written in the config
	Literals []string   // the text around the parts; it has one more element than Parts
	Parts    []string   // the names of the parts
	rules    []partRule // how each of Parts is matched
}

// A partRule says which text a part can match.
type partRule struct {
	allowsColon bool

	// hasStar means that the part was written as {name*}. It can then extend past the first occurrence of the next
	// literal, so that "{url*}:{day}" matches "a:b:7" (see MatchStretched).
	hasStar bool
}

// ParsePattern parses a pattern as flush.Mapping.Keys describes it.
func ParsePattern(text string) (*Pattern, error) { return parsePattern("key", text) }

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
		for i := range p.rules {
			p.rules[i].allowsColon = true
		}
	}
	return p, nil
}

// parsePattern parses a pattern. label, such as "key", names the setting in error messages.
func parsePattern(label, text string) (*Pattern, error) {
	if text == "" {
		return nil, errors.New(`key pattern "": it needs a name, or a part such as {id}`)
	}

	p := &Pattern{Text: text}
	rest := p.parseLiteral(text)
	for rest != "" {
		afterPart, err := p.parsePart(rest)
		if err != nil {
			return nil, fmt.Errorf("%s pattern %q: %v", label, text, err)
		}
		rest = p.parseLiteral(afterPart)
	}
	return p, nil
}

// parseLiteral adds the text before the first single brace to Literals, and returns the rest. "{{" and "}}" each stand
// for one literal brace.
func (p *Pattern) parseLiteral(text string) (rest string) {
	var literal strings.Builder
	for text != "" {
		isEscapedBrace := strings.HasPrefix(text, "{{") || strings.HasPrefix(text, "}}")
		if isEscapedBrace {
			text = text[1:]
		} else if text[0] == '{' || text[0] == '}' {
			break
		}
		literal.WriteByte(text[0])
		text = text[1:]
	}

	p.Literals = append(p.Literals, literal.String())
	return text
}

// parsePart adds the {name} or {name*} at the start of text to Parts, and returns the rest. text starts with a brace.
func (p *Pattern) parsePart(text string) (rest string, err error) {
	if text[0] == '}' {
		return "", errors.New("unmatched }; use }} for a literal brace")
	}
	inBraces, rest, isClosed := strings.Cut(text[1:], "}")
	if !isClosed {
		return "", errors.New("unmatched {")
	}

	name, hasStar := strings.CutSuffix(inBraces, "*")
	separator := p.Literals[len(p.Literals)-1]
	switch {
	case !plainName.MatchString(name):
		return "", fmt.Errorf("part {%s}: a name may contain only letters, digits and underscores", name)
	case slices.Contains(p.Parts, name):
		return "", fmt.Errorf("part {%s} appears twice", name)
	case len(p.Parts) > 0 && separator == "":
		return "", errors.New("two parts need a separator between them")
	}

	p.Parts = append(p.Parts, name)
	p.rules = append(p.rules, partRule{allowsColon: hasStar, hasStar: hasStar})
	return rest, nil
}

// IsFixed reports whether the pattern is the name of one key.
func (p *Pattern) IsFixed() bool { return len(p.Parts) == 0 }

// foreignWildcard matches what stands for an ID in other notations: user:*, user:%d and user:<id>.
var foreignWildcard = regexp.MustCompile(`\*|%[dsv]\b|<\w+>`)

// WildcardHint returns a hint if a fixed key contains text that was probably meant as a wildcard, such as * or %d.
// Otherwise it returns "".
func (p *Pattern) WildcardHint() string {
	wildcard := foreignWildcard.FindString(p.Text)
	if !p.IsFixed() || wildcard == "" {
		return ""
	}

	// For "user:*:*", suggest "user:{id}:{id2}".
	n := 0
	meant := foreignWildcard.ReplaceAllStringFunc(p.Text, func(string) string {
		n++
		if n == 1 {
			return "{id}"
		}
		return fmt.Sprintf("{id%d}", n)
	})
	return fmt.Sprintf("%s is not a wildcard in keys, so %q matches only that literal key: "+
		"write keys: %q, with a column name in the braces", wildcard, p.Text, meant)
}

// exampleID matches a UUID, a date, a number or a variable such as $id.
var exampleID = regexp.MustCompile(`[[:xdigit:]]{8}(-[[:xdigit:]]{4}){3}-[[:xdigit:]]{12}|\d+(-\d+)*|\$\w+`)

// withPlaceholder returns the pattern of which a fixed key may be an example, such as "views:{id}" for "views:7".
// The placeholder replaces the key's last ID, or is appended if it has none.
func (p *Pattern) withPlaceholder(name string) (pattern string, hasID bool) {
	placeholder := "{" + name + "}"
	if doubled := "{" + placeholder + "}"; strings.Contains(p.Text, doubled) {
		return strings.Replace(p.Text, doubled, placeholder, 1), true
	}

	ids := exampleID.FindAllStringIndex(p.Text, -1)
	if len(ids) == 0 {
		prefix := strings.TrimSuffix(p.Text, ":"+name)
		return strings.TrimRight(prefix, ":") + ":" + placeholder, false
	}
	last := ids[len(ids)-1]
	return p.Text[:last[0]] + placeholder + p.Text[last[1]:], true
}

// isWhole reports whether the pattern is one part, and nothing else.
func (p *Pattern) isWhole() bool {
	return len(p.Parts) == 1 && p.Literals[0] == "" && p.Literals[1] == ""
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
	for i, rule := range p.rules {
		if other.rules[i].allowsColon && !rule.allowsColon {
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
