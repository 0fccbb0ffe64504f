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

// A cutter is a network that breaks a connection exactly where its client commits.
type cutter struct {
	t      *testing.T
	target string
	listen net.Listener
	wg     sync.WaitGroup

	mu    sync.Mutex
	how   string // what happens to the next commit: "" for nothing, or one of cuts
	seen  int    // how many commits were cut
	conns []net.Conn
}

// cuts are the ways to cut a commit.
const (
	cutBefore = "the commit does not arrive"
	cutAfter  = "its answer does not arrive"
	cutHold   = "it is held up"
)

// newCutter puts a cutter before a server, and returns the URL of the cutter.
func newCutter(t *testing.T, text string) (*cutter, string) {
	t.Helper()
	u, err := url.Parse(text)
	require.NoError(t, err)
	l, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	c := &cutter{t: t, target: u.Host, listen: l}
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

func (c *cutter) next(how string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.how, c.seen = how, 0
}

func (c *cutter) times() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.seen
}

func (c *cutter) accept() {
	for {
		client, err := c.listen.Accept()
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
		answered := make(chan struct{}, 1) // the server has answered
		c.wg.Go(func() { c.requests(client, server, answered) })
		c.wg.Go(func() { c.replies(server, client, answered) })
	}
}

// replies passes answers on, or drops them after a cut.
func (c *cutter) replies(server, client net.Conn, answered chan<- struct{}) {
	defer func() { _ = client.Close() }()
	defer close(answered)
	buf := make([]byte, 64<<10)
	for {
		n, err := server.Read(buf)
		if err != nil {
			return
		}
		select {
		case answered <- struct{}{}:
		default:
		}
		if _, err := client.Write(buf[:n]); err != nil {
			return
		}
	}
}

func (c *cutter) requests(client, server net.Conn, answered <-chan struct{}) {
	defer func() { _ = server.Close() }()
	buf := make([]byte, 64<<10)
	for {
		n, err := client.Read(buf)
		if err != nil {
			return
		}
		switch how := c.commits(buf[:n]); how {
		case cutBefore:
			_ = client.Close()
			return
		case cutHold:
			for range answered { // until the server ends the session, even if the client gives up
			}
			return
		case cutAfter:
			_ = client.Close()
			for len(answered) > 0 {
				<-answered
			}
			if _, err := server.Write(buf[:n]); err == nil {
				<-answered // the transaction is committed
			}
			return
		}
		if _, err := server.Write(buf[:n]); err != nil {
			return
		}
	}
}

// commits returns how to cut a message, or "".
func (c *cutter) commits(message []byte) string {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.how == "" || len(message) > 40 || !bytes.Contains(bytes.ToLower(message), []byte("commit")) {
		return ""
	}
	how := c.how
	c.how = ""
	c.seen++
	return how
}

// TestCutAtCommit: the worker does not know whether the transaction is committed. So it does not
// acknowledge the batch, and writes it again.
func TestCutAtCommit(t *testing.T) {
	t.Parallel()
	flushtest.ForDatabases(t, flushtest.DatabaseServers, func(t *testing.T, env *flushtest.Env) {
		cut, through := newCutter(t, env.Database.URL)
		env.Sink = env.NewSink(storetest.Database{Kind: env.Database.Kind, URL: through, LongTimeouts: true}.Open(t))
		s := env.NewSession()
		env.SetMarked("player:1", "points", "9")
		env.RunPassWith(s)
		for i, how := range []string{cutBefore, cutAfter, cutBefore, cutAfter} {
			env.SetMarked("player:1", "points", strconv.Itoa(10+i))
			env.SetMarked("player:2", "points", strconv.Itoa(20+i))
			env.DeleteMarked("player:3")
			env.DoMarked("tags:1", "SADD", strconv.Itoa(i))
			env.DoMarked("events:1", "XADD", "*", "n", strconv.Itoa(i))
			cut.next(how)
			_, err := s.Pass(t.Context())
			require.Error(t, err, how)
			require.NotErrorIs(t, err, sqlfence.ErrFenced, how)
			require.Equal(t, cut.times(), 1, how)
			env.AssertDirtyAndParked(5, 0)
			want := map[string]string{cutBefore: strconv.Itoa(9 + i), cutAfter: strconv.Itoa(10 + i)}[how]
			env.WaitForRows("SELECT score FROM player WHERE id = 1", want)
			env.SetMarked("player:2", "points", strconv.Itoa(30+i)) // the application goes on
			env.AssertStats(env.RunPassWith(s), flush.Stats{Keys: 5, Upserts: 4 + i, Deletes: 1})
			env.AssertDirtyAndParked(0, 0)
			env.AssertRows("SELECT id, score FROM player ORDER BY id", fmt.Sprintf("1 %d;2 %d", 10+i, 30+i))
			env.AssertTables(map[string]string{"count(*) FROM tag": strconv.Itoa(i + 1), "count(*), sum(n) FROM event": fmt.Sprintf("%d %d", i+1, i*(i+1)/2)})
		}
	}, flushtest.AllSources()...)
}

// TestUnknownCommit is the same for SQLite, which has no network.
func TestUnknownCommit(t *testing.T) {
	t.Parallel()
	env := flushtest.NewEnv(t, flushtest.StartRedis(t))
	e, err := flush.New(env.Conn, &forgetful{Sink: env.Sink}, env.Config)
	require.NoError(t, err)
	s := env.Begin(e)
	env.SetMarked("player:1", "points", "1")
	_, err = s.Pass(t.Context())
	require.Error(t, err, "no error")
	env.AssertRows(flushtest.SelectPlayers, "1 - 1")
	env.AssertDirtyAndParked(1, 0)
	env.AssertStats(env.RunPassWith(s), flush.Stats{Keys: 1, Upserts: 1})
	env.AssertDirtyAndParked(0, 0)
}

// forgetful is a sink that writes every batch, but returns an error for every other one.
type forgetful struct {
	flush.Sink
	writes int
}

func (f *forgetful) Claim(ctx context.Context, job string, h sqlfence.Holder) (flush.Term, error) {
	term, err := f.Sink.Claim(ctx, job, h)
	return forgetfulTerm{term, f}, err
}

type forgetfulTerm struct {
	flush.Term
	sink *forgetful
}

func (t forgetfulTerm) Write(ctx context.Context, number int64, rows []flush.Row) error {
	err := t.Term.Write(ctx, number, rows)
	if t.sink.writes++; t.sink.writes%2 == 1 {
		return errors.Join(err, errors.New("connection lost"))
	}
	return err
}

// TestHeldUpInTransaction: a worker is suspended in its transaction. The next worker waits only until
// the database ends the idle session.
func TestHeldUpInTransaction(t *testing.T) {
	testcost.Long(t, "the tests that wait for a timeout")
	t.Parallel()
	flushtest.ForDatabases(t, flushtest.DatabaseServers, func(t *testing.T, env *flushtest.Env) {
		t.Parallel()
		env.SetMarked("player:1", "points", "1")
		env.RunPass()
		cut, through := newCutter(t, env.Database.URL)
		direct := env.Sink
		env.Sink = env.NewSink(storetest.Database{Kind: env.Database.Kind, URL: through}.Open(t)) // with the timeouts of the product
		stale := env.NewSession()
		env.SetMarked("player:1", "points", "2")
		env.SetMarked("player:2", "points", "2")
		cut.next(cutHold)
		passed := make(chan error, 1)
		ctx, giveUp := context.WithCancel(t.Context())
		defer giveUp()
		go func() {
			_, err := stale.Pass(ctx)
			passed <- err
		}()
		redistest.WaitFor(t, "it stands before its commit", func() bool { return cut.times() == 1 })
		env.SetMarked("player:1", "points", "3")
		env.Sink = direct
		next := env.NewSession() // waits for the fence's row
		env.AssertStats(env.RunPassWith(next), flush.Stats{Keys: 2, Upserts: 2})
		env.AssertRows("SELECT id, score FROM player ORDER BY id", "1 3;2 2")
		giveUp()
		assert.Error(t, <-passed, "the old worker has written")
		env.SetMarked("player:1", "points", "4")
		_, err := stale.Pass(t.Context())
		flushtest.AssertFenced(t, err, "is claimed with fence")
		env.AssertRows("SELECT id, score FROM player ORDER BY id", "1 3;2 2")
	})
}

// TestUnclearRefusal: the database refuses a row with a code that does not blame the row. The row does not hold
// up others. It is parked after ten attempts, but not while the database refuses every write.
func TestUnclearRefusal(t *testing.T) {
	testcost.Bulk(t)
	t.Parallel()
	flushtest.ForEachDatabase(t, func(t *testing.T, env *flushtest.Env) {
		code, words := "XX000", "not this one"
		switch env.Database.Kind {
		case sqlfence.Postgres:
			storetest.Exec(t, env.DB, `CREATE FUNCTION refuse() RETURNS trigger LANGUAGE plpgsql AS
		$$ BEGIN IF NEW.score = 13 THEN RAISE 'not this one' USING ERRCODE = 'XX000'; END IF; RETURN NEW; END $$`)
			storetest.Exec(t, env.DB, "CREATE TRIGGER refuse BEFORE INSERT ON player FOR EACH ROW EXECUTE PROCEDURE refuse()")
		case sqlfence.MariaDB, sqlfence.MySQL:
			code = "30001"
			storetest.Exec(t, env.DB, `CREATE TRIGGER refuse BEFORE INSERT ON player FOR EACH ROW
		IF NEW.score = 13 THEN SIGNAL SQLSTATE '45000' SET MESSAGE_TEXT = 'not this one', MYSQL_ERRNO = 30001; END IF`)
		case sqlfence.SQLite:
			code, words = "1", "malformed JSON"
			storetest.Exec(t, env.DB, "CREATE TRIGGER refuse BEFORE INSERT ON player WHEN NEW.score = 13 BEGIN SELECT json('{'); END")
		}
		s := env.NewSession()
		env.SetMarked("player:13", "points", "13")
		storetest.Exec(t, env.DB, "ALTER TABLE lockkeeper_fence RENAME TO away")
		for range 12 {
			if _, err := s.Pass(t.Context()); err == nil || !(strings.Contains(err.Error(), words) || errors.Is(err, sqlfence.ErrNoTable)) {
				t.Fatalf("a pass without the fence: %v", err)
			}
		}
		env.AssertDirtyAndParked(1, 0)
		storetest.Exec(t, env.DB, "ALTER TABLE away RENAME TO lockkeeper_fence")
		for i := range 13 {
			env.SetMarked(fmt.Sprint("player:", i), "points", fmt.Sprint(i))
		}
		env.AssertStats(env.RunPassWith(s), flush.Stats{Keys: 14, Upserts: 13, Held: 1})
		env.AssertDirtyAndParked(1, 0)
		env.PassUntilFlushed(s)
		p := env.GetParked("player:13")
		assert.Equal(t, p.Code, code)
		assert.Contains(t, p.Reason, words)
	})
}

func TestRowThatATriggerRejectsDoesNotBlockTheQueue(t *testing.T) {
	t.Parallel()
	flushtest.ForEachDatabase(t, func(t *testing.T, env *flushtest.Env) {
		var rejected []string
		switch env.Database.Kind {
		case sqlfence.Postgres:
			rejected = []string{"P0001", "0A000", "28000", "2F002", "40002", "42501", "42704", "53400", "55000", "55006", "57014"}
			env.Exec(`CREATE FUNCTION reject() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN RAISE USING ERRCODE = NEW.line; END $$`,
				"CREATE TRIGGER reject BEFORE INSERT ON log FOR EACH ROW WHEN (NEW.line <> 'ok') EXECUTE FUNCTION reject()")
		case sqlfence.MariaDB, sqlfence.MySQL:
			rejected = []string{"1", "403", "1040", "1142", "1644", "2001", "20001", "50000"}
			env.Exec(`CREATE TRIGGER reject BEFORE INSERT ON log FOR EACH ROW
				IF NEW.line <> 'ok' THEN SET @n = NEW.line + 0; SIGNAL SQLSTATE '45000' SET MYSQL_ERRNO = @n; END IF`)
		case sqlfence.SQLite:
			rejected = []string{"ABORT", "FAIL", "ROLLBACK"}
			for _, how := range rejected {
				env.Exec(fmt.Sprintf("CREATE TRIGGER reject_%s AFTER INSERT ON log WHEN NEW.line = '%[1]s' "+
					"BEGIN SELECT RAISE(%[1]s, 'no such user'); END", how))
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

// TestLongRefusal: Redis does not keep a long value that the database repeats in its error.
func TestLongRefusal(t *testing.T) {
	env := flushtest.NewEnvOn(t, storetest.NewDatabase(t, "PostgreSQL"), flushtest.StartRedis(t))
	storetest.Exec(t, env.DB, `CREATE FUNCTION refuse() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RAISE EXCEPTION $$no %$$, NEW.name; END'`)
	storetest.Exec(t, env.DB, "CREATE TRIGGER refuse BEFORE INSERT ON player FOR EACH ROW EXECUTE FUNCTION refuse()")
	env.SetMarked("player:1", "name", strings.Repeat("é", 10_000))
	env.AssertStats(env.RunPass(), flush.Stats{Keys: 1, Parked: 1})
	if p := env.GetParked("player:1"); !strings.Contains(p.Reason, "no éé") || len(p.Reason) > 600 || !utf8.ValidString(p.Reason) {
		t.Errorf("%d bytes: %.700q", len(p.Reason), p.Reason)
	}
}

func TestRefusedRows(t *testing.T) {
	t.Parallel()
	codes := map[sqlfence.Dialect]map[string]string{
		sqlfence.SQLite:   {"player:17": "19", "player:18": "19", "player:99": "19", "player:150": "19"},
		sqlfence.Postgres: {"player:17": "23502", "player:18": "23514", "player:99": "22001", "player:150": "22003"},
		sqlfence.MariaDB:  {"player:17": "1048", "player:18": "4025", "player:99": "1406", "player:150": "1264"},
		sqlfence.MySQL:    {"player:17": "1048", "player:18": "3819", "player:99": "1406", "player:150": "1264"},
	}
	flushtest.ForEachDatabase(t, func(t *testing.T, env *flushtest.Env) {
		storetest.Exec(t, env.DB, strictTable)
		for i := range 200 {
			env.SetMarked(fmt.Sprintf("player:%d", i), "name", "n", "points", fmt.Sprint(i))
		}
		env.Do("HDEL", "player:17", "name")
		env.SetMarked("player:18", "points", "1000")
		env.SetMarked("player:99", "name", strings.Repeat("x", 11))
		env.SetMarked("player:150", "level", "40000")
		env.SetMarked("player:151", "points", "x") // refused before the database sees it
		s, began := env.NewSession(), time.Now().Truncate(time.Second)
		env.AssertStats(env.RunPassWith(s), flush.Stats{Keys: 200, Upserts: 195, Parked: 5})
		env.AssertRows("SELECT count(*), count(DISTINCT id), sum(score) FROM player", fmt.Sprintf("195 195 %d", 200*199/2-17-18-99-150-151))
		env.AssertDirtyAndParked(0, 5)
		for key, code := range codes[env.Database.Kind] {
			p := env.GetParked(key)
			if p.Key != key || p.Table != "player" || p.Code != code || p.Attempts != 1 || !strings.HasPrefix(p.Reason, "the database refuses it: ") ||
				p.First != p.Last || p.First.Before(began) {
				t.Errorf("%+v; want the code %s", p, code)
			}
		}
		if p := env.GetParked("player:17"); p.Column != "name" || !strings.Contains(p.Reason, "the column is NOT NULL: check the field's name in the mapping; if it is correct, provide a value, or set a default in the mapping") {
			t.Errorf("%+v", p)
		}
		if p := env.GetParked("player:151"); p.Column != "score" || p.Reason != `field "points": "x" is not a 64-bit integer: correct it, or use the type text` || p.Code != "" {
			t.Errorf("%+v", p)
		}

		// Tried again: all are still bad, except one.
		before := env.AllParked()
		storetest.Exec(t, env.DB, "UPDATE player SET score = 0 WHERE id = 18") // no row
		env.Do("HSET", "player:18", "points", "18")                            // repaired without a mark
		env.RetryParked(before...)
		env.AssertDirtyAndParked(5, 5)
		env.AssertStats(env.RunPassWith(s), flush.Stats{Keys: 5, Upserts: 1, Parked: 4})
		env.AssertDirtyAndParked(0, 4)
		p := env.GetParked("player:99")
		if p.Attempts != 2 || !p.Last.After(p.First) || p.First != before[slices.IndexFunc(before, func(b flush.Parked) bool { return b.Key == p.Key })].First {
			t.Errorf("after two attempts: %+v", p)
		}
		// Changed or deleted: flushed without an operator.
		env.SetMarked("player:17", "name", "back")
		env.DeleteMarked("player:99")
		env.AssertStats(env.RunPassWith(s), flush.Stats{Keys: 2, Upserts: 1, Deletes: 1})
		env.AssertDirtyAndParked(0, 2)

		// Dropped, unless it was parked again since.
		old := env.GetParked("player:150")
		env.RetryParked(old)
		env.RunPassWith(s)
		drop := func(want int, list ...flush.Parked) {
			t.Helper()
			n, err := env.NewEngine(env.Conn, nil).DropParked(t.Context(), list...)
			assert.NoError(t, err)
			assert.Equal(t, n, want)
		}
		drop(0, old)
		drop(2, env.AllParked()...)
		env.AssertDirtyAndParked(0, 0)
		env.AssertRows("SELECT id, name, score FROM player WHERE id IN (17, 18, 99, 150, 151) ORDER BY id", "17 back 17;18 n 18")
		if n, err := env.NewEngine(env.Conn, nil).DropParked(t.Context(), flush.Parked{Key: "player:1"}); err == nil || n != 0 {
			t.Errorf("dropped a key that EachParked did not return: %d, %v", n, err)
		}
	}, strictPlayers())
}
