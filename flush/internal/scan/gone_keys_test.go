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

// A mark takes memory, so on a full server, one for each evicted key would evict all the others.
func TestGoneKeyGetsNoMarkAndIsWrittenAgainIfItReturns(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct{ follows, restarts bool }{
		"scan":                     {},
		"follow":                   {follows: true},
		"follow, during a restart": {follows: true, restarts: true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			env := flushtest.NewEnv(t, flushtest.StartRedis(t), flush.Mapping{
				Name: "likes", Keys: "likes:{post}", Source: flush.Sets, Each: &flush.Each{},
				Follow: tt.follows, Scan: time.Hour, Repeatable: true,
				Values: flushtest.Columns("post int64", "member int64"),
				SQL:    []string{"INSERT INTO likes VALUES (:post, :member) ON CONFLICT DO NOTHING"},
			})
			env.Exec("CREATE TABLE likes (post INTEGER, member INTEGER, PRIMARY KEY (post, member))")
			env.Do("SADD", "likes:7", 1, 2)
			worker := env.StartWorker("first", env.Sink, nil)
			env.WaitForRows("SELECT count(*) FROM likes", "2")
			env.WaitFor("the worker has reported", func() bool { return len(env.ReadStatus().Members) > 0 })
			env.WaitForScans()
			env.WaitForStatus("the key is flushed", flushtest.IsFlushed)
			lastVersion := env.Do("GET", env.Keys().Clock)

			env.Do("DEL", "likes:7")
			env.Exec("DELETE FROM likes")
			if !tt.follows {
				env.WaitForScans()
			}
			env.WaitForDigestReset("likes", "likes:7")
			assert.Equal(t, env.Do("GET", env.Keys().Clock), lastVersion, "the version of the latest mark")

			if tt.restarts {
				worker.Stop()
			}
			env.Do("SADD", "likes:7", 1, 2)
			if tt.restarts {
				env.StartWorker("second", env.Sink, nil)
			}
			if !tt.follows {
				env.WaitForScans()
			}
			env.WaitForRows("SELECT count(*) FROM likes", "2")
		})
	}
}
