package rows

import (
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/lockkeeper/lockkeeper/flush/internal/value"
)

// A missing field becomes NULL, which loses data if the application merely spelled or nested the field differently.
// This file detects such near misses, so that the Redis key is parked or gets a warning. Weak evidence counts only if
// the item has none of the mapped fields (noneFound). For a missing "name":
//
//	The item has             Near miss
//	Name                     always
//	data: {"name": "Ann"}    always, because "data" is a common wrapper (see envelopes)
//	user.name                with noneFound
//	owner: {"name": "Ann"}   with noneFound

// envelopes are common names for a field that wraps an object's real fields, as in {"data": {"name": "Ann"}}. The Lua
// script that lists a hash's unmapped fields ("others" in package source) also returns the values of these.
var envelopes = [...]string{"attributes", "data", "fields", "payload"}

// checkMissingField returns an error if a field that is missing from a hash or stream entry seems to exist with a
// different spelling, or inside another field. unmapped holds alternating names and values.
func checkMissingField(field string, unmapped []string, noneFound bool) error {
	for pair := range slices.Chunk(unmapped, 2) {
		name := pair[0]
		text := pair[1]
		if err := checkOtherFieldName(field, name, noneFound); err != nil {
			return err
		}

		mayWrapField := noneFound || slices.Contains(envelopes[:], name)
		if mayWrapField && hasMemberAtAnyDepth(text, field) {
			return fmt.Errorf("it is missing, but the field %s has it inside %s: "+
				"write its path, such as field: %s.%s, or change how the application writes it",
				value.Show(name), value.Show(text), name, field)
		}
	}
	return nil
}

// checkOtherFieldName returns an error if an unmapped field's name may be another form of the missing one.
func checkOtherFieldName(missing, name string, noneFound bool) error {
	isVariant := isVariantOf(missing, name, noneFound)
	if isVariant || noneFound {
		// If the name is a serializer's output instead of plain text, the error names that format.
		if err := value.RefuseSerialized(name); err != nil {
			return fmt.Errorf("it is missing, and the name of the field %w", err)
		}
	}
	if !isVariant {
		return nil
	}

	advice := "name that field in the mapping, or change how the application writes it"
	if name == quoteJSON(missing) {
		advice = "set quoted: true in the mapping"
	}
	return fmt.Errorf("it is missing, but there is a field %s: %s", value.Show(name), advice)
}

// checkMissingPath returns an error if a path that is missing from a JSON document seems to exist with a different
// spelling or nesting. mapped lists the paths of all columns. For the path "user.name" in {"user": {"Name": "Ann"}},
// the lookup stops at deepest = {"Name": "Ann"}, with rest = "name" left to find.
func checkMissingPath(deepest, path, rest string, mapped []string, noneFound bool) error {
	parentPath := strings.TrimSuffix(path, rest)
	missing, _, _ := strings.Cut(rest, ".")

	// inEnvelope[i] means that envelopes[i] has the missing member. It is read after the loop, because in
	// {"data": {"name": "Ann"}, "data": {}} only the last "data" counts.
	var inEnvelope [len(envelopes)]bool

	member := readMembers(deepest)
	for member.isObject && member.next() {
		// The path "a.b" looks as if it reads {"a.b": 1}, but it only reads {"a": {"b": 1}}.
		if member.name == rest {
			return similarMemberError(member.name)
		}
		// A member that another column reads is not a misspelling.
		if anyLeadsThrough(mapped, parentPath, member.name) {
			continue
		}
		if isVariantOf(missing, member.name, noneFound) {
			return similarMemberError(member.name)
		}
		if i := slices.Index(envelopes[:], member.name); i >= 0 {
			inEnvelope[i] = hasMemberAtAnyDepth(member.value, missing)
		}
	}
	if slices.Contains(inEnvelope[:], true) {
		return nestedMemberError(deepest)
	}

	// A match at any depth is weak evidence, unless the lookup stopped at a non-object, such as [{"name": "Ann"}].
	searchNested := noneFound || !member.isObject
	if searchNested && hasMemberAtAnyDepth(deepest, missing) {
		return nestedMemberError(deepest)
	}
	return nil
}

func similarMemberError(name string) error {
	return fmt.Errorf("it is missing, but the JSON has a member %s: "+
		"correct the path in the mapping, or change how the application writes it", value.Show(name))
}

func nestedMemberError(raw string) error {
	return fmt.Errorf("it is missing, but the JSON has it wrapped in %s: "+
		"correct the path in the mapping, or change how the application writes it", value.Show(raw))
}

// anyLeadsThrough reports whether one of the paths leads to or through a member. For example, "user.address.city"
// leads through the member "address" of "user.". parentPath is empty or ends with a dot.
func anyLeadsThrough(paths []string, parentPath, member string) bool {
	for _, path := range paths {
		inParent, ok := strings.CutPrefix(path, parentPath)
		if !ok {
			continue
		}
		afterMember, ok := strings.CutPrefix(inParent, member)
		if ok && (afterMember == "" || afterMember[0] == '.') {
			return true
		}
	}
	return false
}

// memberName matches the name of a member in JSON, also in JSON that is itself inside a JSON string.
var memberName = regexp.MustCompile(`"([^"\\]+)\\*"\s*:`)

// hasMemberAtAnyDepth reports whether text has JSON with a member of this name, ignoring case and separators.
func hasMemberAtAnyDepth(text, name string) bool {
	name = normalizeName(name)
	for {
		match := memberName.FindStringSubmatchIndex(text)
		if match == nil {
			return false
		}
		matchEnd := match[1]
		nameStart, nameEnd := match[2], match[3]

		if normalizeName(text[nameStart:nameEnd]) == name {
			return true
		}
		text = text[matchEnd:]
	}
}
