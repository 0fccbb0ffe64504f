package flush_test

import (
	"testing"

	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/flush/internal/flushtest"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
)

func TestParkedCollectionComesBackAfterADrop(t *testing.T) {
	t.Parallel()
	env := flushtest.NewEnv(t, flushtest.StartRedis(t), flush.Mapping{
		Keys: "fans:{id}", Source: flush.Sets, Table: "fans", Create: true,
		Key: flushtest.Columns("id int64"), Columns: flushtest.Columns("member int64"),
	})
	env.DoMarked("fans:1", "SADD", "1", "12.5")
	s := env.NewSession()
	env.PassUntilIdle(s)

	_, err := env.NewEngine(env.Conn, nil).DropParked(t.Context(), env.AllParked()...)
	env.RequireNoError(err)
	env.PassUntilIdle(s)

	env.AssertParked("fans:1", "prevents the key from deleting rows")
}

func TestDroppedKeyOfAnotherTypeStaysDropped(t *testing.T) {
	t.Parallel()
	fans := flush.Mapping{
		Keys: "fans:{id}", Source: flush.Sets, Follow: true, Table: "fans", Create: true,
		Key: flushtest.Columns("id text"), Columns: flushtest.Columns("member int64"),
	}
	env := flushtest.NewEnv(t, flushtest.StartRedis(t), fans, flushtest.BannedSet())
	env.Do("MSET", "fans:count", 1, "banned", 1)
	s := env.NewSession()
	env.PassUntilIdle(s)
	env.AssertDirtyAndParked(0, 2)

	_, err := env.NewEngine(env.Conn, nil).DropParked(t.Context(), env.AllParked()...)
	env.RequireNoError(err)
	env.PassUntilIdle(s)

	env.AssertDirtyAndParked(0, 0)
}

func TestDropKeepsDeltasThatArriveAfterEntryWasRead(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct {
		joinsBeforeDrop bool
		dropped         int
		views           string
	}{
		"added to the entry": {joinsBeforeDrop: true, dropped: 0, views: "105"},
		"still in Redis":     {dropped: 1, views: "100"},
	} {
		t.Run(name, func(t *testing.T) {
			env := flushtest.NewEnv(t, flushtest.StartRedis(t), flushtest.ViewCounts()).CreatePosts()
			env.Do("HSET", "views", "post_1", 1, "post_4", 5)
			s := env.NewSession()
			env.RunPassWith(s)
			confirmed := env.AllParked()
			env.Do("HSET", "views", "post_4", 100)
			if tt.joinsBeforeDrop {
				env.RunPassWith(s)
			}

			dropped, err := env.NewEngine(env.Conn, nil).DropParked(t.Context(), confirmed...)
			env.RequireNoError(err)
			env.RunPassWith(s)

			assert.Equal(t, dropped, tt.dropped)
			env.AssertRows("SELECT CAST(value AS text) FROM lockkeeper_parked", tt.views)
		})
	}
}

func TestDropIgnoresFailedRetryAfterEntryWasRead(t *testing.T) {
	t.Parallel()
	env := flushtest.NewEnv(t, flushtest.StartRedis(t), flushtest.ViewCounts()).CreatePosts()
	env.Do("HSET", "views", "post_1", 1, "post_4", 5)
	s := env.NewSession()
	env.RunPassWith(s)
	confirmed := env.AllParked()
	env.RetryEntries()
	env.RunPassWith(s)

	dropped, err := env.NewEngine(env.Conn, nil).DropParked(t.Context(), confirmed...)
	env.RequireNoError(err)
	env.RunPassWith(s)

	assert.Equal(t, dropped, 1)
	env.AssertRows("SELECT count(*) FROM lockkeeper_parked", "0")
}
