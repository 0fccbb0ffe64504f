package batch_test

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/redis/go-redis/v9"

	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/flush/internal/flushtest"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
	"github.com/lockkeeper/lockkeeper/internal/test/storetest"
	"github.com/lockkeeper/lockkeeper/sqlfence"
)

// eventStream is the index of the mapping for events:{id} in flushtest.AllSources.
const eventStream = 8

// Each entry becomes exactly one row, however often it is read. The stream spans several batches.
func TestStreamEntryIsWrittenOnce(t *testing.T) {
	t.Parallel()
	broken := errors.New("connection reset by test")
	flushtest.ForEachRedisAndDatabase(t, func(t *testing.T, env *flushtest.Env) {
		const n = 1100
		const all = "SELECT count(*), count(DISTINCT entry), min(n), max(n), sum(n) FROM event"
		add := func(from, to int) {
			env.DoInTransaction(func(p redis.Pipeliner) {
				for i := from; i < to; i++ {
					p.Do(t.Context(), "XADD", "events:1", fmt.Sprintf("%d-%d", i/10+1, i%10+1), "what", "e", "n", i)
				}
				p.SAdd(t.Context(), env.Keys().Changed, "events:1")
			})
		}
		assertEntries := func(n int) { env.AssertRows(all, fmt.Sprintf("%[1]d %[1]d 0 %d %d", n, n-1, n*(n-1)/2)) }

		add(0, n)
		conn := flushtest.NewHookConn(env)
		session := env.Begin(env.NewEngine(conn, nil))
		env.RunPassWith(session)
		assertEntries(n)
		env.AssertDirtyAndParked(0, 0)

		// The batch is committed, but the reply of the acknowledgement is lost. Then the cursor is lost too.
		add(n, n+30)
		conn.Before = func(step flushtest.Step, _ []string) error {
			if step == flushtest.StepAck {
				return broken
			}
			return nil
		}
		_, err := session.Pass(t.Context())
		assert.ErrorIs(t, err, broken)
		assertEntries(n + 30)

		conn.Before = nil
		env.RunPassWith(session)
		assertEntries(n + 30)

		env.Do("DEL", env.Keys().Cursors)
		add(n+30, n+31)
		env.RunPassWith(env.NewSession()) // it reads the whole stream again
		assertEntries(n + 31)
		env.AssertDirtyAndParked(0, 0)
	}, flushtest.AllSources()[eventStream])
}

// A rejected entry doesn't block the entries after it.
func TestBadStreamEntriesAreParkedIndividually(t *testing.T) {
	t.Parallel()
	m := flushtest.AllSources()[eventStream]
	m.Create = false
	flushtest.ForEachRedisAndDatabase(t, func(t *testing.T, env *flushtest.Env) {
		const columns = "id BIGINT, entry VARCHAR(100), what VARCHAR(100), n BIGINT, " +
			"lockkeeper_version BIGINT NOT NULL, PRIMARY KEY (id, entry)"
		storetest.Exec(t, env.DB, "CREATE TABLE event ("+columns+", CONSTRAINT good CHECK (n <> 13))")
		add := func(from, to int) {
			for i := from; i < to; i++ {
				n := fmt.Sprint(i)
				if i%50 == 7 {
					n = "seven"
				}
				env.DoMarked("events:1", "XADD", fmt.Sprintf("2-%d", i), "n", n)
			}
		}

		session := env.NewSession()
		add(0, 120)
		env.AssertStats(env.RunPassWith(session), flush.Stats{Keys: 1, Upserts: 116, Parked: 4})
		env.AssertRows("SELECT count(*) FROM event", "116")

		parked := env.AllParked()
		var names []string
		for _, p := range parked {
			names = append(names, p.Name())
		}
		got := strings.Join(names, ", ")
		require.Equal(t, got, "events:1 entry 2-107, events:1 entry 2-13, events:1 entry 2-57, events:1 entry 2-7")
		assert.Equal(t, parked[0].Entry, "2-107")
		assert.Equal(t, parked[0].Key, "events:1")
		assert.Equal(t, parked[0].Column, "n")
		assert.NotEqual(t, parked[1].Code, "")

		// The table is repaired, but the entries without a number are not.
		if env.Database.Kind == sqlfence.SQLite {
			storetest.Exec(t, env.DB, "ALTER TABLE event RENAME TO old")
			storetest.Exec(t, env.DB, "CREATE TABLE event ("+columns+")")
			storetest.Exec(t, env.DB, "INSERT INTO event SELECT * FROM old")
		} else {
			storetest.Exec(t, env.DB, "ALTER TABLE event DROP CONSTRAINT good")
		}
		n, err := env.NewEngine(env.Conn, nil).RetryParked(t.Context(), parked...)
		assert.NoError(t, err)
		assert.GreaterOrEqual(t, n, 1)
		env.RunPassWith(session)
		env.AssertDirtyAndParked(0, 3)
		env.AssertRows("SELECT count(*), sum(CASE WHEN n = 13 THEN 1 ELSE 0 END) FROM event", "117 1")
		assert.Equal(t, env.GetParked("events:1 entry 2-7").Attempts, 2)

		add(120, 130)
		env.AssertStats(env.RunPassWith(session), flush.Stats{Keys: 1, Upserts: 10})
		env.AssertDirtyAndParked(0, 3)
	}, m)
}
