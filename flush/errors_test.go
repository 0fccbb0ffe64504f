package flush_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"net/url"
	"strconv"
	"sync"
	"testing"

	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/flush/internal/flushtest"
	"github.com/lockkeeper/lockkeeper/internal/redistest"
	"github.com/lockkeeper/lockkeeper/internal/sqltest"
	"github.com/lockkeeper/lockkeeper/internal/storetest"
	"github.com/lockkeeper/lockkeeper/internal/testcost"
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
	if err != nil {
		t.Fatal(err)
	}
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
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
	flushtest.OnDatabases(t, flushtest.DatabaseServers, func(t *testing.T, w *flushtest.World) {
		cut, through := newCutter(t, w.Place.URL)
		w.Sink = w.NewSink(storetest.Place{Kind: w.Place.Kind, URL: through, Patient: true}.Open(t))
		s := w.NewSession()
		w.SetMarked("player:1", "points", "9")
		w.PassOf(s)
		for i, how := range []string{cutBefore, cutAfter, cutBefore, cutAfter} {
			w.SetMarked("player:1", "points", strconv.Itoa(10+i))
			w.SetMarked("player:2", "points", strconv.Itoa(20+i))
			w.DeleteMarked("player:3")
			w.DoMarked("tags:1", "SADD", strconv.Itoa(i))
			w.DoMarked("events:1", "XADD", "*", "n", strconv.Itoa(i))
			cut.next(how)
			_, err := s.Pass(t.Context())
			if err == nil || errors.Is(err, sqlfence.ErrFenced) || cut.times() != 1 {
				t.Fatalf("%s: %v; %d commits", how, err, cut.times())
			}
			w.WantDirtyAndParked(5, 0)
			want := map[string]string{cutBefore: strconv.Itoa(9 + i), cutAfter: strconv.Itoa(10 + i)}[how]
			w.AwaitRows("SELECT score FROM player WHERE id = 1", want)
			w.SetMarked("player:2", "points", strconv.Itoa(30+i)) // the application goes on
			w.WantStats(w.PassOf(s), flush.Stats{Keys: 5, Upserts: 4 + i, Deletes: 1})
			w.WantDirtyAndParked(0, 0)
			w.WantRows("SELECT id, score FROM player ORDER BY id", fmt.Sprintf("1 %d;2 %d", 10+i, 30+i))
			w.WantTables(map[string]string{"count(*) FROM tag": strconv.Itoa(i + 1), "count(*), sum(n) FROM event": fmt.Sprintf("%d %d", i+1, i*(i+1)/2)})
		}
	}, flushtest.AllSources()...)
}

// TestUnknownCommit is the same for SQLite, which has no network.
func TestUnknownCommit(t *testing.T) {
	t.Parallel()
	w := flushtest.NewWorld(t, flushtest.StartRedis(t))
	e, err := flush.New(w.Conn, &forgetful{Sink: w.Sink}, w.Config)
	if err != nil {
		t.Fatal(err)
	}
	s := w.Begin(e)
	w.SetMarked("player:1", "points", "1")
	if _, err := s.Pass(t.Context()); err == nil {
		t.Fatal("no error")
	}
	w.WantRows(flushtest.SelectPlayers, "1 - 1")
	w.WantDirtyAndParked(1, 0)
	w.WantStats(w.PassOf(s), flush.Stats{Keys: 1, Upserts: 1})
	w.WantDirtyAndParked(0, 0)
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
	flushtest.OnDatabases(t, flushtest.DatabaseServers, func(t *testing.T, w *flushtest.World) {
		t.Parallel()
		w.SetMarked("player:1", "points", "1")
		w.Pass()
		cut, through := newCutter(t, w.Place.URL)
		direct := w.Sink
		w.Sink = w.NewSink(storetest.Place{Kind: w.Place.Kind, URL: through}.Open(t)) // with the timeouts of the product
		stale := w.NewSession()
		w.SetMarked("player:1", "points", "2")
		w.SetMarked("player:2", "points", "2")
		cut.next(cutHold)
		passed := make(chan error, 1)
		ctx, giveUp := context.WithCancel(t.Context())
		defer giveUp()
		go func() {
			_, err := stale.Pass(ctx)
			passed <- err
		}()
		redistest.Until(t, "it stands before its commit", func() bool { return cut.times() == 1 })
		w.SetMarked("player:1", "points", "3")
		w.Sink = direct
		next := w.NewSession() // waits for the fence's row
		w.WantStats(w.PassOf(next), flush.Stats{Keys: 2, Upserts: 2})
		w.WantRows("SELECT id, score FROM player ORDER BY id", "1 3;2 2")
		giveUp()
		if err := <-passed; err == nil {
			t.Error("the old worker has written")
		}
		w.SetMarked("player:1", "points", "4")
		_, err := stale.Pass(t.Context())
		flushtest.WantFenced(t, err, "is claimed with fence")
		w.WantRows("SELECT id, score FROM player ORDER BY id", "1 3;2 2")
	})
}

// TestServerKilled: a database that crashes while workers use it, and comes back.
func TestServerKilled(t *testing.T) {
	testcost.Long(t, "the tests that need a database server of their own")
	t.Parallel()
	for _, kind := range []sqltest.Kind{sqltest.Postgres, sqltest.MariaDB} {
		t.Run(kind.String(), func(t *testing.T) {
			server := sqltest.Start(t, kind)
			p := storetest.Place{Kind: map[sqltest.Kind]sqlfence.Dialect{sqltest.Postgres: sqlfence.Postgres, sqltest.MariaDB: sqlfence.MariaDB}[kind], URL: server.NewDatabase(t)}
			w := flushtest.NewWorldOn(t, p, flushtest.StartRedis(t), flushtest.AllSources()...)
			for _, name := range []string{"a", "b"} {
				w.StartWorker(name, w.NewSink(w.Place.Open(t)), func(cfg *flush.Config) {
					cfg.Batch = 20
				})
			}
			app := newApplication(w, 40)
			for turn := range 3 {
				app.write(150)
				w.AwaitStatus("the workers write", func(st flush.Status) bool { return st.Dirty < 30 })
				server.Kill()
				app.write(100)
				if err := server.Restart(); err != nil {
					t.Fatal(err)
				}
				if turn == 2 {
					app.write(50)
				}
			}
			w.AwaitStatus("everything is flushed", flushtest.IsFlushed)
			w.WantDirtyAndParked(0, 0)
			w.DB = w.Place.Open(t) // the old connections are broken
			app.compare()
		})
	}
}

// An application writes to keys of all sources, and knows what the tables must have.
type application struct {
	*flushtest.World
	dice   *rand.Rand
	ids    int
	hashes map[int]int
	sets   map[int]map[int]bool
	lists  map[int][]int
	events map[string]int
	n      int
}

func newApplication(w *flushtest.World, ids int) *application {
	return &application{World: w, dice: rand.New(rand.NewPCG(1, uint64(ids))), ids: ids,
		hashes: map[int]int{}, sets: map[int]map[int]bool{}, lists: map[int][]int{}, events: map[string]int{}}
}

func (a *application) write(times int) {
	a.T.Helper()
	for range times {
		a.n++
		id, n := a.dice.IntN(a.ids), strconv.Itoa(a.n)
		switch a.dice.IntN(8) {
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
			member := a.dice.IntN(10)
			a.DoMarked(fmt.Sprint("tags:", id), "SADD", strconv.Itoa(member))
			a.sets[id][member] = true
		case 4:
			member := a.dice.IntN(10)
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
			if err != nil {
				a.T.Fatal(err)
			}
			a.events[fmt.Sprintf("%d|%s", id%3, entry)] = a.n
		}
	}
}

// compare compares all tables with the values that were written.
func (a *application) compare() {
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
	wantLinesInAnyOrder(a.World, "SELECT id, score FROM player", players)
	wantLinesInAnyOrder(a.World, "SELECT id, tag FROM tag", tags)
	wantLinesInAnyOrder(a.World, "SELECT id, position, item FROM queue", queue)
	wantLinesInAnyOrder(a.World, "SELECT id, entry, n FROM event", events)
}
