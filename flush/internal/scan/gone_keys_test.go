package scan_test

import (
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/flush/internal/flushtest"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
)

func TestDeletedKeyWithInvalidIDStaysUnparked(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct{ key, column string }{
		"not a number":            {key: "views:typo", column: "bigint"},
		"too large for the table": {key: "views:9999999999", column: "integer"},
	} {
		views := flush.Mapping{
			Keys: "views:{id}", Source: flush.Strings, Scan: time.Hour, ScanDeletes: 1, Table: "views",
			Key: flushtest.Columns("id int64"), Columns: flushtest.Columns("n int64"),
		}
		t.Run(name, func(t *testing.T) {
			flushtest.ForDatabases(t, []string{"PostgreSQL", "MariaDB"}, func(t *testing.T, env *flushtest.Env) {
				env.Exec("CREATE TABLE views (id " + tt.column + " PRIMARY KEY, n bigint)")
				session := env.NewSession()
				env.Do("MSET", "views:1", 1, tt.key, 2)
				env.ScanTable("views")
				env.PassUntilFlushed(session)
				env.AssertDirtyAndParked(0, 1)

				env.Do("DEL", tt.key)
				env.ScanTable("views")
				env.PassUntilFlushed(session)
				env.RunPassWith(session)

				assert.Equal(t, env.ScanTable("views").Deleted, 0)
				env.AssertDirtyAndParked(0, 0)
				env.AssertRows("SELECT id FROM views", "1")
			}, views)
		})
	}
}
