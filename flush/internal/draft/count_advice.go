package draft

import (
	"fmt"
	"slices"

	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
)

const countGuide = "docs/guides/flush.md#like-counts"

// suggestCount returns a refusal with a mapping that stores the size of each set, as for likes:7 and posts.likes. It
// returns nil unless the table has a column for the size, and one ID identifies both a set and a row. t may be nil.
func suggestCount(r *Request, s selection, t *table) *refusal {
	if t == nil || len(s.keys.Parts) != 1 || len(t.primary) != 1 {
		return nil
	}
	column, ok := chooseCountColumn(r, s, t)
	if !ok {
		return nil
	}
	key, keyType := chooseCountKey(s, t)

	w := &yamlWriter{}
	w.writeLine("  - keys: "+scalar(s.keys.format([]string{key})), "")
	w.writeLine("    source: "+s.source, "")
	w.writeLine("    count: true", "")
	if s.expires() {
		w.writeLine("    missing: keep", "an expired set keeps its last count")
	} else {
		w.writeLine("    missing: zero", "an empty or deleted set counts as 0")
	}
	w.writeLine("    follow: true", "")
	w.writeLine("    table: "+scalar(t.name), "")
	w.writeLine("    write: update", "")
	w.writeLine("    no_row: drop", "skip sets that have no row")
	w.writeLine(fmt.Sprintf("    key: {%s: %s}", scalar(key), scalar(keyType)), "")
	w.writeLine(fmt.Sprintf("    columns: {%s: int64}", scalar(column)), "")

	advice := "Each size replaces the number in the row, so the sets must be complete."
	if key == blank || column == blank {
		advice = "Replace " + blank + " with the column's name. " + advice
	}
	return refuse("init can't map these sets. To store their sizes, use:\n\n%s\n%s\nSee %s\n"+
		"To store their members, pass a --table that has a row for each member.", w.String(), advice, countGuide)
}

// chooseCountColumn returns the column for the size, or blank if the user must choose one.
func chooseCountColumn(r *Request, s selection, t *table) (name string, ok bool) {
	named := namedByPattern(s.keys.Literals, t)
	if r.hasColumnFlag() {
		named = t.named(r.Column)
	}
	if numbers := lists.Filter(named, isPlainNumber); len(numbers) == 1 {
		return numbers[0].Name, true
	}

	// For a sorted set, an unrelated number column is more likely meant for the scores.
	return blank, s.source == rows.Set && slices.ContainsFunc(listNonIDColumns(t), isPlainNumber)
}

// chooseCountKey returns the column that the ID in a set's name refers to, or blank if the user must choose one.
func chooseCountKey(s selection, t *table) (name, typ string) {
	key := t.named(t.primary[0])[0]
	if named := t.named(s.keys.Parts[0]); s.keys.isNamedByUser && len(named) == 1 {
		key = named[0]
	}

	ids := &piece{origin: partOfKeyName}
	for i, k := range s.redisKeys {
		if parts, ok := s.keys.Match(k.Name); ok {
			ids.add(i, parts[0])
		}
	}
	keyType := ids.intoKey(key).typ
	if !ids.convertsTo(keyType, acceptsCanonical) {
		return blank, "text"
	}

	// The 7 in user:7:likes isn't the ID of a post.
	namesOtherOwner := slices.ContainsFunc(t.columns, func(c tableColumn) bool {
		return c.Name != key.Name && slices.Contains(stems(s.keys.Literals[0]), ownerOf(c.Name))
	})
	if namesOtherOwner || !plainName.MatchString(key.Name) {
		return blank, keyType.String()
	}
	return key.Name, keyType.String()
}
