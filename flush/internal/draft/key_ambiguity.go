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

// explainAmbiguity says why a key does not identify one row, or returns "".
func explainAmbiguity(ctx context.Context, f facts, k rowKey) string {
	if f.table.isUnique(k.columns) {
		return ""
	}
	names := k.quoteNames()
	for _, index := range f.table.indexes {
		if lists.Every(k.columns, func(c column) bool { return slices.Contains(index, c.name) }) {
			return fmt.Sprintf("%s may match several rows, because the unique index is on %s", names, quoteAll(index))
		}
	}
	if kind := findTypeColumn(f.table, k); kind != "" {
		return fmt.Sprintf("%s may match one row per %s", names, quote(kind))
	}
	if f.table.hasDuplicates(ctx, f.entries, k.columns) {
		return "several rows have the same " + names
	}
	return ""
}

// findTypeColumn returns the name of a column such as owner_type for a key that has only owner_id, or "".
func findTypeColumn(t *table, k rowKey) string {
	for _, id := range lists.Filter(k.columns, func(c column) bool { return isReference(c.name) && !t.isOwnID(c.name) }) {
		for _, c := range t.columns {
			if strings.HasSuffix(foldName(c.Name), ownerOf(id.name)+"type") && !hasColumn(k.columns, c.Name) {
				return c.Name
			}
		}
	}
	return ""
}

// addOwnerTypes handles polymorphic associations. For a key on owner_id, it adds one candidate for each value stored in
// owner_type, such as (owner_id, owner_type = "Post").
func addOwnerTypes(ctx context.Context, f facts, keys []rowKey) []rowKey {
	for _, k := range lists.Filter(keys, func(k rowKey) bool { return findTypeColumn(f.table, k) != "" }) {
		kind := column{name: findTypeColumn(f.table, k), typ: value.Type{Kind: value.Text}}
		for _, row := range f.table.listStored(ctx, []column{kind}, maxOffers) {
			kind.constant = value.PlainText(row[0])
			if kind.constant != "" && utf8.ValidString(kind.constant) {
				keys = append(keys, rowKey{columns: append(slices.Clip(k.columns), kind)})
			}
		}
	}
	return keys
}
