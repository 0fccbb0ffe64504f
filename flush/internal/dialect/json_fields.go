package dialect

import "context"

// In a mapping, data.sku can be a field with that name, or the path to sku within a field data that holds JSON.
// Only the data in Redis shows which, so a load into an empty Redis couldn't tell. A flush that has read nested
// JSON therefore leaves a marker row in lockkeeper_fence.

// openedFieldsResource returns the primary key of a table's marker row.
func openedFieldsResource(t *Table) string { return "flush-json-fields:" + t.Name }

// RecordOpenedFields records that a table's values came from JSON nested in a field.
func (db *DB) RecordOpenedFields(ctx context.Context, q Queryer, t *Table) error {
	return db.createResource(ctx, q, openedFieldsResource(t))
}

// HasOpenedFields reports whether RecordOpenedFields was called for a table.
func (db *DB) HasOpenedFields(ctx context.Context, q Queryer, t *Table) (bool, error) {
	text := db.server.rewritePlaceholders("SELECT resource FROM lockkeeper_fence WHERE resource = ?")
	found, err := queryColumn[string](ctx, q, text, openedFieldsResource(t))
	if err != nil {
		return false, err
	}
	return len(found) > 0, nil
}
