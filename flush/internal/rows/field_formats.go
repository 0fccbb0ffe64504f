package rows

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/lockkeeper/lockkeeper/flush/internal/value"
)

// A missing field becomes NULL, which loses data if the application merely spelled or nested the field differently.
// The checks in this file detect such near misses, so that the key is parked or gets a warning (see
// Mapper.findNearMiss). If a key has none of the mapped fields, weaker evidence is enough.

// envelopes are common names for a field that wraps an object's real fields, as in {"data": {"name": "Ann"}}. The Lua
// script that lists a hash's unmapped fields ("others" in package source) also returns the values of these.
var envelopes = [...]string{"attributes", "data", "fields", "payload"}

// checkMissingField returns an error if a field that is missing from a hash or stream entry seems to exist with a
// different spelling, or inside another field. others holds the unmapped fields, as alternating names and values.
// noneFound means that all mapped fields are missing.
func checkMissingField(field string, others []string, noneFound bool) error {
	for pair := range slices.Chunk(others, 2) {
		name := pair[0]
		text := pair[1]
		isVariant := isVariantOf(field, name, noneFound)
		if err := value.RefuseSerialized(name); err != nil && (isVariant || noneFound) {
			return fmt.Errorf("it is missing, and the name of the field %w", err)
		}
		if isVariant && name == quoteJSON(field) {
			return fmt.Errorf("it is missing, but there is a field %s: set quoted: true in the mapping", value.Show(name))
		}
		if isVariant {
			return fmt.Errorf("it is missing, but there is a field %s: name that field in the mapping, or change how the application writes it", value.Show(name))
		}
		if (noneFound || slices.Contains(envelopes[:], name)) && hasMember(text, field) {
			return fmt.Errorf("it is missing, but the field %s has it inside %s: write its path, such as field: %s.%s, or change how the application writes it",
				value.Show(name), value.Show(text), name, field)
		}
	}
	return nil
}

// checkMissingPath returns an error if a path that is missing from a JSON document seems to exist with a different
// spelling or nesting. raw is the deepest value that exists along the path, and rest is the remainder of the path. For
// "user.name" in {"user": {"Name": "Ann"}}, raw is {"Name": "Ann"} and rest is "name".
//
// mapped lists the paths of all columns, and noneFound means that all of them are missing.
func checkMissingPath(raw, path, rest string, mapped []string, noneFound bool) error {
	parent := strings.TrimSuffix(path, rest)
	name, _, _ := strings.Cut(rest, ".")
	var inEnvelope [len(envelopes)]bool // one flag per name, so that the last of any duplicate members wins
	r := readMembers(raw)
	for r.isObject && r.next() {
		// A member that the mapping reads is no misspelling. The exception is a name with a dot: the path "a.b" looks
		// like it reads {"a.b": 1}, but does not.
		usesMember := func(mappedPath string) bool { return leadsThrough(mappedPath, parent, r.name) }
		if r.name != rest && slices.ContainsFunc(mapped, usesMember) {
			continue
		}
		if r.name == rest || isVariantOf(name, r.name, noneFound) {
			return fmt.Errorf("it is missing, but the JSON has a member %s: correct the path in the mapping, or change how the application writes it", value.Show(r.name))
		}
		if i := slices.Index(envelopes[:], r.name); i >= 0 {
			inEnvelope[i] = hasMember(r.value, name)
		}
	}
	// A match at any depth is weak evidence. It counts only if no path was found, or if raw is something other than an
	// object, such as an array or a string that wraps one.
	searchNested := noneFound || !r.isObject
	if slices.Contains(inEnvelope[:], true) || (searchNested && hasMember(raw, name)) {
		return fmt.Errorf("it is missing, but the JSON has it wrapped in %s: correct the path in the mapping, or change how the application writes it", value.Show(raw))
	}
	return nil
}

// leadsThrough reports whether a path leads to or through a member. parent is empty or ends with a dot.
func leadsThrough(path, parent, member string) bool {
	rest, hasParent := strings.CutPrefix(path, parent)
	rest, hasMember := strings.CutPrefix(rest, member)
	return hasParent && hasMember && (rest == "" || rest[0] == '.')
}

// isVariantOf reports whether name is the field in another case, with other separators, or inside the quotes or
// bytes of a serializer. With allowAffixes, it may also have a separate prefix or suffix, as in "user.name" or "_name".
func isVariantOf(field, name string, allowAffixes bool) bool {
	field = normalizeName(field)
	if field == "" {
		return false
	}
	isWrapped := !utf8.ValidString(name) || strings.ContainsFunc(name, isQuoteOrUnprintable)
	if last := len(name) - 1; isWrapped && name[last] >= utf8.RuneSelf {
		// Kryo terminates a string by setting the high bit of its last byte.
		decoded := name[:last] + string(name[last]&0x7f)
		if hasWord(normalizeName(decoded), field) {
			return true
		}
	}
	if normalizeName(name) == field || normalizeName(strings.ReplaceAll(name, ".", "_")) == field {
		return true
	}
	if !isWrapped && !allowAffixes {
		return false
	}
	fromUTF16 := strings.ReplaceAll(name, "\x00", "") // UTF-16 adds a zero byte to each ASCII character
	return hasWord(normalizeName(name), field) || hasWord(normalizeName(fromUTF16), field)
}

func isQuoteOrUnprintable(r rune) bool { return r == '"' || r == '\'' || !unicode.IsPrint(r) }

// normalizeName converts a name to lower case and removes the separators between words, so that user_name, userName and
// User-Name are equal. It keeps separators at either end and between digits, as in _name and 1_2.
func normalizeName(name string) string {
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
	name = normalizeName(name)
	for {
		at := memberName.FindStringSubmatchIndex(text)
		if at == nil {
			return false
		}
		member := text[at[2]:at[3]] // the capture group
		if normalizeName(member) == name {
			return true
		}
		text = text[at[1]:] // continue after the whole match
	}
}
