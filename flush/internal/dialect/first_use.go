package dialect

import (
	"context"
	"strings"
)

// A FirstUse records when a database first consumed the Redis keys of one pattern. Package configguard defines its
// fields. Like a Checkpoint, it is a row of lockkeeper_fence, so it needs no migration or extra privilege.
type FirstUse struct {
	Earliest int64  // column fence
	Latest   int64  // column epoch
	Origin   string // column owner; at most 255 bytes
}

// firstUsePrefix, followed by an ID, is the primary key of a FirstUse.
const firstUsePrefix = "flush-keys:"

// ReadFirstUses returns each FirstUse by its ID.
func (db *DB) ReadFirstUses(ctx context.Context, q Queryer) (map[string]FirstUse, error) {
	const text = "SELECT resource, fence, epoch, owner FROM lockkeeper_fence WHERE resource LIKE '" + firstUsePrefix + "%'"
	uses := make(map[string]FirstUse)
	var resource string
	var use FirstUse
	add := func() { uses[strings.TrimPrefix(resource, firstUsePrefix)] = use }
	scan := scanEach(add, &resource, &use.Earliest, &use.Latest, &use.Origin)
	if err := query(ctx, q, scan, text+unlimited); err != nil {
		return nil, wrapError("read the consumed key patterns in lockkeeper_fence", err)
	}
	return uses, nil
}

// WriteFirstUse inserts or replaces a FirstUse. If it fails, it may leave one with the zero value.
func (db *DB) WriteFirstUse(ctx context.Context, q Queryer, id string, use FirstUse) error {
	const text = "UPDATE lockkeeper_fence SET fence = ?, epoch = ?, owner = ? WHERE resource = ?"
	resource := firstUsePrefix + id
	err := db.createResource(ctx, q, resource)
	if err == nil {
		_, err = q.ExecContext(ctx, db.server.rewritePlaceholders(text), use.Earliest, use.Latest, use.Origin, resource)
	}
	return wrapError("record a consumed key pattern in lockkeeper_fence", err)
}
