package worker_test

import (
	"context"
	"database/sql"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/stdlib"

	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/flush/internal/flushtest"
	"github.com/lockkeeper/lockkeeper/flush/internal/retry"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/storetest"
	"github.com/lockkeeper/lockkeeper/internal/test/testcost"
)

// beforeQuery is a pgx.QueryTracer that runs before each query.
type beforeQuery func(query pgx.TraceQueryStartData)

func (f beforeQuery) TraceQueryStart(ctx context.Context, _ *pgx.Conn, query pgx.TraceQueryStartData) context.Context {
	f(query)
	return ctx
}

func (beforeQuery) TraceQueryEnd(context.Context, *pgx.Conn, pgx.TraceQueryEndData) {}

// newEnvWithWitness adds the queue "others", whose entries are all orphans. A drop there shows that a wait has ended.
func newEnvWithWitness(t *testing.T) *flushtest.Env {
	t.Helper()
	witness := lateEvents()
	witness.Keys, witness.Table = "others", "other"
	env := flushtest.NewEnvOn(t, storetest.NewDatabase(t, "PostgreSQL"), flushtest.StartRedis(t), lateEvents(), witness)
	env.CreateChildren("event (post bigint, n bigint")
	env.Exec("CREATE TABLE gone (id bigint PRIMARY KEY)", "CREATE TABLE other (post bigint REFERENCES gone, n bigint)")
	return env
}

// startWorkerThatCommits starts a worker. Once isCommitDue is set, tx commits just before the worker next lists the
// open transactions.
func startWorkerThatCommits(env *flushtest.Env, tx *sql.Tx) (isCommitDue *atomic.Bool) {
	t := env.T
	t.Helper()
	isCommitDue = new(atomic.Bool)
	config, err := pgx.ParseConfig(env.Database.URL)
	env.RequireNoError(err)
	config.Tracer = beforeQuery(func(query pgx.TraceQueryStartData) {
		if strings.Contains(query.SQL, "virtualtransaction") && isCommitDue.Swap(false) {
			assert.NoError(t, tx.Commit())
		}
	})
	pool := stdlib.OpenDB(*config)
	t.Cleanup(func() { _ = pool.Close() })
	env.StartWorker("a", env.NewSink(pool), nil)
	return isCommitDue
}

// The transaction commits after the worker has missed its row, but before the worker lists the open transactions.
func TestParentCommittedRightAfterItsLookupIsFound(t *testing.T) {
	t.Parallel()
	testcost.Long(t, "the other tests that wait for all attempts")
	env := newEnvWithWitness(t)
	tx := env.HoldLocks("INSERT INTO post (id) VALUES (7)")
	isCommitDue := startWorkerThatCommits(env, tx)

	env.Do("RPUSH", "events", `{"post":7,"n":1}`)
	env.WaitForRows("SELECT count(*) FROM lockkeeper_parked", "1")
	env.Do("RPUSH", "others", `{"post":9,"n":1}`)
	env.WaitForStatus("the minimum wait has passed", func(s flush.Status) bool { return droppedCount(s) > 0 })
	isCommitDue.Store(true)

	env.WaitForRows("SELECT count(*) FROM lockkeeper_parked", "0")
	env.AssertRows("SELECT post FROM event", "7")
}

// A new worker gives an old entry only a few attempts, which end before it has watched any transaction for long.
func TestNewWorkerKeepsWaitingForUncommittedParent(t *testing.T) {
	t.Parallel()
	testcost.Long(t, "the other tests that wait for all attempts")
	env := newEnvWithWitness(t)
	tx := env.HoldLocks("INSERT INTO post (id) VALUES (7)")
	first := env.StartWorker("a", env.Sink, nil)
	env.Do("RPUSH", "events", `{"post":7,"n":1}`)
	env.WaitForRows("SELECT count(*) FROM lockkeeper_parked", "1")
	env.Do("RPUSH", "others", `{"post":9,"n":1}`)
	env.WaitForRows("SELECT count(*) FROM lockkeeper_parked", "2")
	first.Stop()
	time.Sleep(retry.ParentWait) // the entries age by the Redis clock

	env.StartWorker("b", env.Sink, nil)
	env.WaitForStatus("the orphan is dropped", func(s flush.Status) bool { return droppedCount(s) > 0 })
	env.RequireNoError(tx.Commit())

	env.WaitForRows("SELECT count(*) FROM lockkeeper_parked", "0")
	env.AssertRows("SELECT post FROM event", "7")
}

// One parent is committed after the minimum wait, when only the other's open transaction can prevent the drop.
func TestEntryWaitsForBothUncommittedParents(t *testing.T) {
	t.Parallel()
	testcost.Long(t, "the other tests that wait for all attempts")
	for name, tc := range map[string]struct{ first, last string }{
		"post commits first":   {first: "post", last: "author"},
		"author commits first": {first: "author", last: "post"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			env := newEnvWithWitness(t)
			env.Exec("CREATE TABLE author (id bigint PRIMARY KEY)",
				"ALTER TABLE event ADD FOREIGN KEY (n) REFERENCES author")
			first := env.HoldLocks("INSERT INTO " + tc.first + " VALUES (7)")
			last := env.HoldLocks("INSERT INTO " + tc.last + " VALUES (7)")
			env.StartWorker("a", env.Sink, nil)
			env.Do("RPUSH", "events", `{"post":7,"n":7}`)
			env.WaitForRows("SELECT count(*) FROM lockkeeper_parked", "1")

			for i, tx := range []*sql.Tx{first, last} {
				env.Do("RPUSH", "others", `{"post":9,"n":1}`)
				env.WaitForStatus("another orphan is dropped", func(s flush.Status) bool { return droppedCount(s) > i })
				env.RequireNoError(tx.Commit())
			}

			env.WaitForRows("SELECT count(*) FROM lockkeeper_parked", "0")
			env.AssertRows("SELECT post, n FROM event", "7 7")
		})
	}
}

// The worker only notices that the author is missing once the post exists, when nothing else keeps the entry waiting.
func TestEntryWaitsForUncommittedParentThatCantBeLookedUp(t *testing.T) {
	t.Parallel()
	testcost.Long(t, "the other tests that wait for all attempts")
	env := newEnvWithWitness(t)
	env.Exec("CREATE TABLE author (id double precision PRIMARY KEY)", // a lookup needs columns of the same format
		"ALTER TABLE event ADD FOREIGN KEY (n) REFERENCES author")
	post := env.HoldLocks("INSERT INTO post VALUES (7)")
	author := env.HoldLocks("INSERT INTO author VALUES (7)")
	isCommitDue := startWorkerThatCommits(env, post)
	env.Do("RPUSH", "events", `{"post":7,"n":7}`)
	env.WaitForRows("SELECT count(*) FROM lockkeeper_parked", "1")
	env.Do("RPUSH", "others", `{"post":9,"n":1}`)
	env.WaitForStatus("the minimum wait has passed", func(s flush.Status) bool { return droppedCount(s) > 0 })

	isCommitDue.Store(true)
	env.WaitForRows("SELECT id FROM post WHERE id = 7", "7")
	env.Do("RPUSH", "others", `{"post":9,"n":1}`)
	env.WaitForStatus("another orphan is dropped", func(s flush.Status) bool { return droppedCount(s) > 1 })
	env.RequireNoError(author.Commit())

	env.WaitForRows("SELECT count(*) FROM lockkeeper_parked", "0")
	env.AssertRows("SELECT post, n FROM event", "7 7")
}

func TestOrphanIgnoresTransactionsOfOtherParentTables(t *testing.T) {
	t.Parallel()
	testcost.Long(t, "the other tests that wait for all attempts")
	env := newEnvWithWitness(t)
	env.Exec("ALTER TABLE event ADD id serial UNIQUE", "ALTER TABLE event ADD FOREIGN KEY (n) REFERENCES event (id)",
		"CREATE TABLE author (id bigint PRIMARY KEY)", "INSERT INTO author VALUES (1)",
		"ALTER TABLE event ADD FOREIGN KEY (n) REFERENCES author")
	env.HoldLocks("INSERT INTO author VALUES (7)")
	env.StartWorker("a", env.Sink, nil)

	env.Do("RPUSH", "events", `{"post":9,"n":1}`)

	env.WaitForStatus("the orphan is dropped", func(s flush.Status) bool { return droppedCount(s) > 0 })
}
