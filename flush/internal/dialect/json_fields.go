package dialect

import "context"

func openedFieldsResource(t *Table) string { return "flush-json-fields:" + t.Name }

// RecordOpenedFields records that a table's values came from JSON nested in a field. The mapping doesn't show
// whether data.sku is a path or a field name, and neither does an empty Redis.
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
