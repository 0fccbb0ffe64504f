package rows

import (
	"strings"
	"unicode"
)

// IsNearMiss reports whether an item that the mapping ignores seems to be meant for it. name is the item's field or
// member, or "" for a whole key.
func (m *Mapper) IsNearMiss(key, name string) bool {
	if m.CheckKey(key) != nil {
		return m.Keys.resembles(key)
	}
	return m.Name != nil && m.Name.resembles(name)
}

// resembles reports whether a text has every word of the pattern, and a digit besides, as IDs do. For post:{id}, that
// is true of post-7 and post:a7, but not of user:7 or post:latest.
func (p *Pattern) resembles(text string) bool {
	isSeparator := func(c rune) bool { return !unicode.IsLetter(c) && !unicode.IsDigit(c) }
	for _, literal := range p.Literals {
		for word := range strings.FieldsFuncSeq(literal, isSeparator) {
			before, after, found := strings.Cut(text, word)
			if !found {
				return false
			}
			text = before + " " + after
		}
	}
	return strings.ContainsFunc(text, unicode.IsDigit)
}
