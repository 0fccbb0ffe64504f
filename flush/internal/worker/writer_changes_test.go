package worker_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"
	"unicode/utf8"

	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/flush/internal/flushtest"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
	"github.com/lockkeeper/lockkeeper/internal/test/storetest"
	"github.com/lockkeeper/lockkeeper/internal/test/testcost"
	"github.com/lockkeeper/lockkeeper/sqlfence"
)

// A commitProxy is a TCP proxy that disrupts a connection exactly when its client commits.
type commitProxy struct {
	target   string
	listener net.Listener
	wg       sync.WaitGroup

	mu       sync.Mutex
	fault    string // what happens to the next commit: "" for nothing
	injected int    // the number of disrupted commits
	conns    []net.Conn
}

// The faults that can be injected into a commit.
const (
	dropCommit  = "the commit does not arrive"
	dropReply   = "its reply does not arrive"
	blockCommit = "it is held up"
)

// newCommitProxy starts a proxy for a database, and returns the URL that leads through it.
func newCommitProxy(t *testing.T, text string) (*commitProxy, string) {
	t.Helper()
	u, err := url.Parse(text)
	require.NoError(t, err)
	l, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)

	c := &commitProxy{target: u.Host, listener: l}
	c.wg.Go(c.accept)
	t.Cleanup(func() {
		_ = l.Close()
		c.mu.Lock()
		for _, conn := range c.conns {
			_ = conn.Close()
		}
		c.mu.Unlock()
		c.wg.Wait()
	})

	u.Host = l.Addr().String()
	return c, u.String()
}

func (c *commitProxy) injectFault(fault string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.fault, c.injected = fault, 0
}

func (c *commitProxy) faultCount() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.injected
}

func (c *commitProxy) accept() {
	for {
		client, err := c.listener.Accept()
		if err != nil {
			return
		}
		server, err := net.Dial("tcp", c.target)
		if err != nil {
			_ = client.Close()
			continue
		}
		c.mu.Lock()
		c.conns = append(c.conns, client, server)
		c.mu.Unlock()
		replied := make(chan struct{}, 1) // the server has replied
		c.wg.Go(func() { c.forwardRequests(client, server, replied) })
		c.wg.Go(func() { c.forwardReplies(server, client, replied) })
	}
}

// forwardReplies copies the server's replies to the client, until either side closes.
func (c *commitProxy) forwardReplies(server, client net.Conn, replied chan<- struct{}) {
	defer func() { _ = client.Close() }()
	defer close(replied)
	buf := make([]byte, 64<<10)
	for {
		n, err := server.Read(buf)
		if err != nil {
			return
		}
		select {
		case replied <- struct{}{}:
		default:
		}
		if _, err := client.Write(buf[:n]); err != nil {
			return
		}
	}
}

func (c *commitProxy) forwardRequests(client, server net.Conn, replied <-chan struct{}) {
	defer func() { _ = server.Close() }()
	buf := make([]byte, 64<<10)
	for {
		n, err := client.Read(buf)
		if err != nil {
			return
		}
		switch c.faultFor(buf[:n]) {
		case dropCommit:
			_ = client.Close()
			return
		case blockCommit:
			for range replied { // until the server ends the session, even if the client gives up
			}
			return
		case dropReply:
			_ = client.Close()
			for len(replied) > 0 {
				<-replied
			}
			if _, err := server.Write(buf[:n]); err == nil {
				<-replied // the transaction is committed
			}
			return
		}
		if _, err := server.Write(buf[:n]); err != nil {
			return
		}
	}
}

// faultFor returns the fault to inject into a message, or "".
func (c *commitProxy) faultFor(message []byte) string {
	const maxCommitSize = 40 // longer messages merely contain the word
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.fault == "" || len(message) > maxCommitSize || !bytes.Contains(bytes.ToLower(message), []byte("commit")) {
		return ""
	}
	fault := c.fault
	c.fault = ""
	c.injected++
	return fault
}

// The worker can't know whether the transaction committed, so it must not acknowledge the batch.
func TestBatchIsRewrittenAfterDisconnectAtCommit(t *testing.T) {
	t.Parallel()
	flushtest.ForDatabases(t, flushtest.DatabaseServers, func(t *testing.T, env *flushtest.Env) {
		proxy, proxyURL := newCommitProxy(t, env.Database.URL)
		env.Sink = env.NewSink(storetest.Database{Kind: env.Database.Kind, URL: proxyURL}.Open(t))
		s := env.NewSession()
		env.SetMarked("player:1", "points", "9")
		env.RunPassWith(s)

		for i, fault := range []string{dropCommit, dropReply, dropCommit, dropReply} {
			env.SetMarked("player:1", "points", strconv.Itoa(10+i))
			env.SetMarked("player:2", "points", strconv.Itoa(20+i))
			env.DeleteMarked("player:3")
			env.DoMarked("tags:1", "SADD", strconv.Itoa(i))
			env.DoMarked("events:1", "XADD", "*", "n", strconv.Itoa(i))

			proxy.injectFault(fault)
			_, err := s.Pass(t.Context())
			require.Error(t, err, fault)
			require.NotErrorIs(t, err, sqlfence.ErrFenced, fault)
			require.Equal(t, proxy.faultCount(), 1, fault)
			env.AssertDirtyAndParked(5, 0)
			want := map[string]string{dropCommit: strconv.Itoa(9 + i), dropReply: strconv.Itoa(10 + i)}[fault]
			env.WaitForRows("SELECT score FROM player WHERE id = 1", want)

			env.SetMarked("player:2", "points", strconv.Itoa(30+i)) // the application keeps writing
			env.AssertStats(env.RunPassWith(s), flush.Stats{Keys: 5, Upserts: 4 + i, Deletes: 1})
			env.AssertDirtyAndParked(0, 0)
			env.AssertRows("SELECT id, score FROM player ORDER BY id", fmt.Sprintf("1 %d;2 %d", 10+i, 30+i))
			env.AssertRows("SELECT count(*) FROM tag", strconv.Itoa(i+1))
			env.AssertRows("SELECT count(*), sum(n) FROM event", fmt.Sprint(i+1, i*(i+1)/2))
		}
	}, flushtest.AllSources()...)
}

// SQLite has no connection to cut, so a sink simulates the lost reply.
func TestBatchIsRewrittenAfterAmbiguousCommit(t *testing.T) {
	t.Parallel()
	env := flushtest.NewEnv(t, flushtest.StartRedis(t))
	e, err := flush.New(env.Conn, &lostReplySink{Sink: env.Sink}, env.Config)
	require.NoError(t, err)
	s := env.Begin(e)
	env.SetMarked("player:1", "points", "1")

	_, err = s.Pass(t.Context())
	require.Error(t, err)
	env.AssertRows(flushtest.SelectPlayers, "1 - 1")
	env.AssertDirtyAndParked(1, 0)

	env.AssertStats(env.RunPassWith(s), flush.Stats{Keys: 1, Upserts: 1})
	env.AssertDirtyAndParked(0, 0)
}

// A lostReplySink writes every batch, but returns an error for every other one.
type lostReplySink struct {
	flush.Sink
	writes int
}

func (s *lostReplySink) Claim(ctx context.Context, job string, h sqlfence.Holder) (flush.Term, error) {
	term, err := s.Sink.Claim(ctx, job, h)
	return lostReplyTerm{term, s}, err
}

type lostReplyTerm struct {
	flush.Term
	sink *lostReplySink
}

func (t lostReplyTerm) Write(ctx context.Context, number int64, rows []flush.Row) error {
	err := t.Term.Write(ctx, number, rows)
	if t.sink.writes++; t.sink.writes%2 == 1 {
		return errors.Join(err, errors.New("connection lost"))
	}
	return err
}

func TestSuspendedTransactionDelaysTakeoverOnlyUntilIdleTimeout(t *testing.T) {
	testcost.Long(t, "the tests that wait for a timeout")
	t.Parallel()
	flushtest.ForDatabases(t, flushtest.DatabaseServers, func(t *testing.T, env *flushtest.Env) {
		t.Parallel()
		env.SetMarked("player:1", "points", "1")
		env.RunPass()
		proxy, proxyURL := newCommitProxy(t, env.Database.URL)
		direct := env.Sink
		proxied := storetest.Database{Kind: env.Database.Kind, URL: proxyURL} // with production timeouts
		env.Sink = env.NewSink(proxied.Open(t))
		stale := env.NewSession()
		env.SetMarked("player:1", "points", "2")
		env.SetMarked("player:2", "points", "2")

		proxy.injectFault(blockCommit)
		passed := make(chan error, 1)
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		go func() {
			_, err := stale.Pass(ctx)
			passed <- err
		}()
		redistest.WaitFor(t, "the commit is blocked", func() bool { return proxy.faultCount() == 1 })

		env.SetMarked("player:1", "points", "3")
		env.Sink = direct
		next := env.NewSession() // waits for the fence's row
		env.AssertStats(env.RunPassWith(next), flush.Stats{Keys: 2, Upserts: 2})
		env.AssertRows("SELECT id, score FROM player ORDER BY id", "1 3;2 2")

		cancel()
		assert.Error(t, <-passed, "the stale worker's pass must fail")
		env.SetMarked("player:1", "points", "4")
		_, err := stale.Pass(t.Context())
		flushtest.AssertFenced(t, err, "is claimed with fence")
		env.AssertRows("SELECT id, score FROM player ORDER BY id", "1 3;2 2")
	})
}

// The database rejects a row with a code that doesn't blame the row. The row doesn't block others. It is parked
// after ten attempts, but not while the database rejects every write.
func TestAmbiguousRejectionParksRowAfterRetries(t *testing.T) {
	testcost.Bulk(t)
	t.Parallel()
	flushtest.ForEachDatabase(t, func(t *testing.T, env *flushtest.Env) {
		code, message := "XX000", "not this one"
		switch env.Database.Kind {
		case sqlfence.Postgres:
			env.Exec(`CREATE FUNCTION refuse() RETURNS trigger LANGUAGE plpgsql AS
		$$ BEGIN IF NEW.score = 13 THEN RAISE 'not this one' USING ERRCODE = 'XX000'; END IF; RETURN NEW; END $$`)
			env.Exec("CREATE TRIGGER refuse BEFORE INSERT ON player FOR EACH ROW EXECUTE PROCEDURE refuse()")
		case sqlfence.MariaDB, sqlfence.MySQL:
			code = "30001"
			env.Exec(`CREATE TRIGGER refuse BEFORE INSERT ON player FOR EACH ROW
		IF NEW.score = 13 THEN SIGNAL SQLSTATE '45000' SET MESSAGE_TEXT = 'not this one', MYSQL_ERRNO = 30001; END IF`)
		case sqlfence.SQLite:
			code, message = "1", "malformed JSON"
			env.Exec("CREATE TRIGGER refuse BEFORE INSERT ON player WHEN NEW.score = 13 BEGIN SELECT json('{'); END")
		}

		s := env.NewSession()
		env.SetMarked("player:13", "points", "13")
		env.Exec("ALTER TABLE lockkeeper_fence RENAME TO away")
		const maxAttempts = 10
		for range maxAttempts + 2 {
			if _, err := s.Pass(t.Context()); !errors.Is(err, sqlfence.ErrNoTable) {
				require.ErrorContains(t, err, message, "a pass without the fence table")
			}
		}
		env.AssertDirtyAndParked(1, 0)

		env.Exec("ALTER TABLE away RENAME TO lockkeeper_fence")
		for i := range 13 {
			env.SetMarked(fmt.Sprint("player:", i), "points", fmt.Sprint(i))
		}
		env.AssertStats(env.RunPassWith(s), flush.Stats{Keys: 14, Upserts: 13, Held: 1})
		env.AssertDirtyAndParked(1, 0)

		env.PassUntilFlushed(s)
		parked := env.GetParked("player:13")
		assert.Equal(t, parked.Code, code)
		assert.Contains(t, parked.Reason, message)
	})
}

func TestRowThatATriggerRejectsDoesNotBlockTheQueue(t *testing.T) {
	t.Parallel()
	flushtest.ForEachDatabase(t, func(t *testing.T, env *flushtest.Env) {
		var rejected []string
		switch env.Database.Kind {
		case sqlfence.Postgres:
			rejected = []string{
				"P0001", "0A000", "28000", "2F002", "40002", "42501", "42704", "53400", "55000", "55006", "57014",
			}
			env.Exec(
				`CREATE FUNCTION reject() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN RAISE USING ERRCODE = NEW.line; END $$`,
				"CREATE TRIGGER reject BEFORE INSERT ON log FOR EACH ROW WHEN (NEW.line <> 'ok') EXECUTE FUNCTION reject()")
		case sqlfence.MariaDB, sqlfence.MySQL:
			rejected = []string{"1", "403", "1040", "1142", "1644", "2001", "20001", "50000"}
			env.Exec(`CREATE TRIGGER reject BEFORE INSERT ON log FOR EACH ROW
				IF NEW.line <> 'ok' THEN SET @n = NEW.line + 0; SIGNAL SQLSTATE '45000' SET MYSQL_ERRNO = @n; END IF`)
		case sqlfence.SQLite:
			rejected = []string{"ABORT", "FAIL", "ROLLBACK"}
			for _, action := range rejected {
				env.Exec(fmt.Sprintf("CREATE TRIGGER reject_%s AFTER INSERT ON log WHEN NEW.line = '%[1]s' "+
					"BEGIN SELECT RAISE(%[1]s, 'no such user'); END", action))
			}
		}
		for _, line := range rejected {
			env.Do("RPUSH", "log", "ok", line, "ok")
		}

		env.PassUntilIdle(env.NewSession())
		env.AssertPauses()
		env.AssertRows("SELECT line, count(*) FROM log GROUP BY line", fmt.Sprint("ok ", 2*len(rejected)))
		env.AssertRows("SELECT count(*) FROM lockkeeper_parked", fmt.Sprint(len(rejected)))
	}, flushtest.LogQueue())
}

// Redis does not keep a long value that the database repeats in its error.
func TestLongDatabaseErrorIsTruncated(t *testing.T) {
	env := flushtest.NewEnvOn(t, storetest.NewDatabase(t, "PostgreSQL"), flushtest.StartRedis(t))
	env.Exec(`CREATE FUNCTION refuse() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RAISE EXCEPTION $$no %$$, NEW.name; END'`)
	env.Exec("CREATE TRIGGER refuse BEFORE INSERT ON player FOR EACH ROW EXECUTE FUNCTION refuse()")
	env.SetMarked("player:1", "name", strings.Repeat("é", 10_000))

	env.AssertStats(env.RunPass(), flush.Stats{Keys: 1, Parked: 1})

	reason := env.GetParked("player:1").Reason
	require.LessOrEqual(t, len(reason), 600)
	assert.Contains(t, reason, "no éé")
	assert.True(t, utf8.ValidString(reason), "truncation must not split a character", reason)
}

func TestRejectedRowsAreParkedUntilFixedOrDropped(t *testing.T) {
	t.Parallel()
	codes := map[sqlfence.Dialect]map[string]string{
		sqlfence.SQLite:   {"player:17": "19", "player:18": "19", "player:99": "19", "player:150": "19"},
		sqlfence.Postgres: {"player:17": "23502", "player:18": "23514", "player:99": "22001", "player:150": "22003"},
		sqlfence.MariaDB:  {"player:17": "1048", "player:18": "4025", "player:99": "1406", "player:150": "1264"},
		sqlfence.MySQL:    {"player:17": "1048", "player:18": "3819", "player:99": "1406", "player:150": "1264"},
	}
	flushtest.ForEachDatabase(t, func(t *testing.T, env *flushtest.Env) {
		env.Exec(strictTable)
		for i := range 200 {
			env.SetMarked(fmt.Sprintf("player:%d", i), "name", "n", "points", fmt.Sprint(i))
		}
		env.Do("HDEL", "player:17", "name")
		env.SetMarked("player:18", "points", "1000")
		env.SetMarked("player:99", "name", strings.Repeat("x", 11))
		env.SetMarked("player:150", "level", "40000")
		env.SetMarked("player:151", "points", "x") // refused before the database sees it
		s := env.NewSession()
		began := time.Now().Truncate(time.Second)

		env.AssertStats(env.RunPassWith(s), flush.Stats{Keys: 200, Upserts: 195, Parked: 5})
		const scoreSum = 200*199/2 - 17 - 18 - 99 - 150 - 151
		env.AssertRows("SELECT count(*), count(DISTINCT id), sum(score) FROM player", fmt.Sprint("195 195 ", scoreSum))
		env.AssertDirtyAndParked(0, 5)
		for key, code := range codes[env.Database.Kind] {
			parked := env.GetParked(key)
			assert.Equal(t, parked.Key, key)
			assert.Equal(t, parked.Table, "player", key)
			assert.Equal(t, parked.Code, code, key)
			assert.Equal(t, parked.Attempts, 1, key)
			assert.True(t, strings.HasPrefix(parked.Reason, "the database refuses it: "), "must blame the database", parked)
			assert.Equal(t, parked.First, parked.Last, key)
			assert.GreaterOrEqual(t, parked.First.Sub(began), 0, key)
		}

		missingName := env.GetParked("player:17")
		assert.Equal(t, missingName.Column, "name")
		assert.Contains(t, missingName.Reason, "the column is NOT NULL: check the field's name in the mapping; "+
			"if it is correct, provide a value, or set a default in the mapping")

		badScore := env.GetParked("player:151")
		assert.Equal(t, badScore.Column, "score")
		assert.Equal(t, badScore.Reason, `field "points": "x" is not a 64-bit integer: correct it, or use the type text`)
		assert.Equal(t, badScore.Code, "")

		// Tried again: all are still bad, except one.
		before := env.AllParked()
		env.Exec("UPDATE player SET score = 0 WHERE id = 18") // no row
		env.Do("HSET", "player:18", "points", "18")           // repaired without a mark
		env.RetryParked(before...)
		env.AssertDirtyAndParked(5, 5)
		env.AssertStats(env.RunPassWith(s), flush.Stats{Keys: 5, Upserts: 1, Parked: 4})
		env.AssertDirtyAndParked(0, 4)
		parked := env.GetParked("player:99")
		original := before[slices.IndexFunc(before, func(b flush.Parked) bool { return b.Key == parked.Key })]
		assert.Equal(t, parked.Attempts, 2)
		assert.Greater(t, parked.Last.Sub(parked.First), 0)
		assert.Equal(t, parked.First, original.First)

		// Changed or deleted: flushed without an operator.
		env.SetMarked("player:17", "name", "back")
		env.DeleteMarked("player:99")
		env.AssertStats(env.RunPassWith(s), flush.Stats{Keys: 2, Upserts: 1, Deletes: 1})
		env.AssertDirtyAndParked(0, 2)

		// Dropped, unless it was parked again since.
		old := env.GetParked("player:150")
		env.RetryParked(old)
		env.RunPassWith(s)
		assertDrops := func(want int, list ...flush.Parked) {
			t.Helper()
			n, err := env.NewEngine(env.Conn, nil).DropParked(t.Context(), list...)
			assert.NoError(t, err)
			assert.Equal(t, n, want)
		}
		assertDrops(0, old)
		assertDrops(2, env.AllParked()...)
		env.AssertDirtyAndParked(0, 0)
		const selectRejected = "SELECT id, name, score FROM player WHERE id IN (17, 18, 99, 150, 151) ORDER BY id"
		env.AssertRows(selectRejected, "17 back 17;18 n 18")

		dropped, err := env.NewEngine(env.Conn, nil).DropParked(t.Context(), flush.Parked{Key: "player:1"})
		assert.Error(t, err, "only entries that EachParked returned can be dropped")
		assert.Equal(t, dropped, 0)
	}, strictPlayers())
}
