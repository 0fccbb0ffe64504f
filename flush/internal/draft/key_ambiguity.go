package draft

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
	"github.com/lockkeeper/lockkeeper/flush/internal/value"
)

// identifiesOneRow reports whether nothing suggests that the key matches several rows for one entry.
func identifiesOneRow(ctx context.Context, f facts, key rowKey) bool {
	return explainAmbiguity(ctx, f, key) == ""
}

// explainAmbiguity says why a key may match several rows for one entry, or returns "".
func explainAmbiguity(ctx context.Context, f facts, key rowKey) string {
	if f.table.isUnique(key.columns) {
		return ""
	}

	names := key.quoteNames()
	for _, index := range f.table.indexes {
		if key.isPartOfIndex(index) {
			return fmt.Sprintf("%s may match several rows, because the unique index is on %s", names, quoteAll(index))
		}
	}
	if typeColumn := findTypeColumn(f.table, key); typeColumn != "" {
		return fmt.Sprintf("%s may match one row per %s", names, quote(typeColumn))
	}
	if f.table.hasDuplicates(ctx, f.entries, key.columns) {
		return "several rows have the same " + names
	}
	return ""
}

func (k rowKey) isPartOfIndex(index []string) bool {
	return lists.Every(k.columns, func(c column) bool { return slices.Contains(index, c.name) })
}

// findTypeColumn returns the name of a column such as owner_type for a key that has only owner_id, or "".
// The two form a polymorphic association: owner_type says whether the owner_id 7 is a post or a comment.
func findTypeColumn(t *table, key rowKey) string {
	for _, id := range key.columns {
		if !isReference(id.name) || t.isOwnID(id.name) {
			continue
		}
		suffix := ownerOf(id.name) + "type"
		for _, c := range t.columns {
			if strings.HasSuffix(foldName(c.Name), suffix) && !hasColumn(key.columns, c.Name) {
				return c.Name
			}
		}
	}
	return ""
}

// addOwnerTypes returns the keys, followed by completed versions of those that lack a type column.
func addOwnerTypes(ctx context.Context, f facts, keys []rowKey) []rowKey {
	var completed []rowKey
	for _, key := range keys {
		if typeColumn := findTypeColumn(f.table, key); typeColumn != "" {
			completed = append(completed, keysPerOwnerType(ctx, f.table, key, typeColumn)...)
		}
	}
	return append(keys, completed...)
}

// keysPerOwnerType extends a key with each value that the type column stores. For example, (owner_id) becomes
// (owner_id, owner_type = "Post") and (owner_id, owner_type = "Comment").
func keysPerOwnerType(ctx context.Context, t *table, key rowKey, typeColumn string) []rowKey {
	ownerType := column{name: typeColumn, typ: value.Type{Kind: value.Text}}

	var keys []rowKey
	for _, row := range t.listStored(ctx, []column{ownerType}, maxOffers) {
		stored := value.PlainText(row[0])
		if stored == "" || !utf8.ValidString(stored) {
			continue
		}
		ownerType.constant = stored
		columns := append(slices.Clone(key.columns), ownerType)
		keys = append(keys, rowKey{columns: columns})
	}
	return keys
}
