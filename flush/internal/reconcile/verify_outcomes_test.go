package reconcile_test

import (
	"testing"

	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/flush/internal/flushtest"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
)

// SQLite doesn't require the two columns of a foreign key to have the same type, or any type.
func TestVerifyRecognizesOrphansDespiteDeclaredTypes(t *testing.T) {
	t.Parallel()
	for name, tc := range map[string]struct{ child, parent, mapped string }{
		"untyped integer":         {child: "", parent: "integer", mapped: "int64"},
		"untyped text":            {child: "", parent: "text", mapped: "text"},
		"untyped parent":          {child: "integer", parent: "", mapped: "int64"},
		"any":                     {child: "any", parent: "integer", mapped: "int64"},
		"numeric":                 {child: "numeric", parent: "integer", mapped: "int64"},
		"text references integer": {child: "text", parent: "integer", mapped: "text"},
		"integer references text": {child: "integer", parent: "text", mapped: "int64"},
	} {
		t.Run(name, func(t *testing.T) {
			env := flushtest.NewEnv(t, flushtest.StartRedis(t), flush.Mapping{
				Keys: "draft:{id}", Table: "drafts", NoRow: flush.NoRowDrop,
				Key: flushtest.Columns("id int64"), Columns: flushtest.Columns("post " + tc.mapped),
			})
			env.Exec("CREATE TABLE posts (id "+tc.parent+" PRIMARY KEY)", "INSERT INTO posts VALUES (1)",
				"CREATE TABLE drafts (id integer PRIMARY KEY, post "+tc.child+" REFERENCES posts)")
			env.Do("HSET", "draft:1", "post", 1)
			env.Do("HSET", "draft:2", "post", 99)

			results, err := env.NewEngine(env.Conn, nil).Verify(t.Context(), env.Sink, flush.VerifyOptions{})

			env.RequireNoError(err)
			assert.Equal(t, results[0].Dropped, 1, "the orphan")
			assert.Equal(t, results[0].Differ, 1, "the unwritten draft of post 1")
		})
	}
}
