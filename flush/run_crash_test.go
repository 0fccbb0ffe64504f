package flush_test

import (
	"fmt"
	"math/rand/v2"
	"strconv"
	"testing"

	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/flush/internal/flushtest"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
	"github.com/lockkeeper/lockkeeper/internal/test/sqltest"
	"github.com/lockkeeper/lockkeeper/internal/test/storetest"
	"github.com/lockkeeper/lockkeeper/internal/test/testcost"
	"github.com/lockkeeper/lockkeeper/sqlfence"
)

func TestDatabaseCrashesLoseNoChange(t *testing.T) {
	testcost.Long(t, "the tests that need a database server of their own")
	t.Parallel()
	dialects := map[sqltest.Kind]sqlfence.Dialect{sqltest.Postgres: sqlfence.Postgres, sqltest.MariaDB: sqlfence.MariaDB}
	for kind, dialect := range dialects {
		t.Run(kind.String(), func(t *testing.T) {
			server := sqltest.Start(t, kind)
			database := storetest.Database{Kind: dialect, URL: server.NewDatabase(t)}
			env := flushtest.NewEnvOn(t, database, flushtest.StartRedis(t), flushtest.AllSources()...)
			for _, name := range []string{"a", "b"} {
				env.StartWorker(name, env.NewSink(env.Database.Open(t)), func(cfg *flush.Config) {
					cfg.Batch = 20
				})
			}

			const ids, crashes = 40, 3
			app := newApplication(env, ids)
			for range crashes {
				app.write(150)
				env.WaitForStatus("the workers write", func(st flush.Status) bool { return st.Dirty < 30 })
				server.Kill()
				app.write(100)
				require.NoError(t, server.Restart())
			}
			app.write(50)

			env.WaitForStatus("everything is flushed", flushtest.IsFlushed)
			env.AssertDirtyAndParked(0, 0)
			env.DB = env.Database.Open(t) // the old connections are broken
			app.assertTables()
		})
	}
}

// An application writes to keys of all sources, and knows what the tables must have.
type application struct {
	*flushtest.Env
	rng    *rand.Rand
	ids    int
	hashes map[int]int
	sets   map[int]map[int]bool
	lists  map[int][]int
	events map[string]int
	n      int
}

func newApplication(env *flushtest.Env, ids int) *application {
	return &application{
		Env: env, rng: rand.New(rand.NewPCG(1, uint64(ids))), ids: ids,
		hashes: map[int]int{}, sets: map[int]map[int]bool{}, lists: map[int][]int{}, events: map[string]int{},
	}
}

func (a *application) write(times int) {
	a.T.Helper()
	for range times {
		a.n++
		id, n := a.rng.IntN(a.ids), strconv.Itoa(a.n)
		switch a.rng.IntN(8) {
		case 0:
			a.DeleteMarked(fmt.Sprint("player:", id))
			delete(a.hashes, id)
		case 1, 2:
			a.SetMarked(fmt.Sprint("player:", id), "points", n)
			a.hashes[id] = a.n
		case 3:
			if a.sets[id] == nil {
				a.sets[id] = map[int]bool{}
			}
			member := a.rng.IntN(10)
			a.DoMarked(fmt.Sprint("tags:", id), "SADD", strconv.Itoa(member))
			a.sets[id][member] = true
		case 4:
			member := a.rng.IntN(10)
			a.DoMarked(fmt.Sprint("tags:", id), "SREM", strconv.Itoa(member))
			delete(a.sets[id], member)
		case 5:
			a.DoMarked(fmt.Sprint("queue:", id), "RPUSH", n)
			a.lists[id] = append(a.lists[id], a.n)
		case 6:
			a.DoMarked(fmt.Sprint("queue:", id), "LPOP")
			if len(a.lists[id]) > 0 {
				a.lists[id] = a.lists[id][1:]
			}
		case 7:
			entry, err := a.Producer.Do(a.T.Context(), fmt.Sprint("events:", id%3), "XADD", "*", "n", n)
			require.NoError(a.T, err)
			a.events[fmt.Sprintf("%d|%s", id%3, entry)] = a.n
		}
	}
}

// assertTables checks all tables against the values that were written.
func (a *application) assertTables() {
	a.T.Helper()
	var players, tags, queue, events []string
	for id, n := range a.hashes {
		players = append(players, fmt.Sprint(id, "|", n))
	}
	for id, members := range a.sets {
		for member := range members {
			tags = append(tags, fmt.Sprint(id, "|", member))
		}
	}
	for id, items := range a.lists {
		for i, item := range items {
			queue = append(queue, fmt.Sprint(id, "|", i, "|", item))
		}
	}
	for entry, n := range a.events {
		events = append(events, fmt.Sprint(entry, "|", n))
	}

	assertRowsInAnyOrder(a.Env, "SELECT id, score FROM player", players)
	assertRowsInAnyOrder(a.Env, "SELECT id, tag FROM tag", tags)
	assertRowsInAnyOrder(a.Env, "SELECT id, position, item FROM queue", queue)
	assertRowsInAnyOrder(a.Env, "SELECT id, entry, n FROM event", events)
}
