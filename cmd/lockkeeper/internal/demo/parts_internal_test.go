package demo

import (
	"context"
	"database/sql"
	"errors"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/alicebob/miniredis/v2"
	"github.com/redis/go-redis/v9"

	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/internal/store"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

func TestInputIsReadWhole(t *testing.T) {
	d, err := parseInput([]byte(`
{"id":"a","n":1,"f":1.50,"s":"x","b":true,"big":123456789012345678901234567890}
{"id":7,"n":-9223372036854775808,"f":2,"s":"","b":false,"gone":null}
{"id":"c","n":null,"mixed":1}
{"id":"d","mixed":"two"}
`))
	require.NoError(t, err)
	types := make(map[string]flush.Type)
	for _, c := range d.columns {
		types[c.Name] = c.Type
	}
	want := map[string]flush.Type{
		"n": flush.Int64, "f": flush.Text, "s": flush.Text, "b": flush.Bool, "big": flush.Text, "mixed": flush.Text,
	}
	for name, w := range want {
		assert.Equal(t, types[name], w, name)
	}
	assert.Equal(t, len(types), len(want), types)
	if got := d.records[0].fields["f"]; got != "1.50" {
		t.Errorf("a number became %q: it must stay as it was written", got)
	}
	assert.Equal(t, d.records[1].id, "7")
}

func TestBadInputIsRefusedWithItsLine(t *testing.T) {
	for _, c := range []struct{ name, text, want string }{
		{"nothing", "\n\n", "no object"},
		{"no id", `{"a":1}`, "line 1: missing id"},
		{"null id", `{"id":null,"a":1}`, "line 1: missing id"},
		{"only an id", `{"id":"x"}`, "no other field"},
		{"nested", "{\"id\":\"x\",\"a\":1}\n{\"id\":\"y\",\"a\":[1]}", "line 2: field \"a\": nested values"},
		{"an array", "[\n{\"id\":\"x\",\"a\":1}]", "line 1: unexpected JSON array; use one JSON object per line"},
		{"CSV", "id,a\nx,1", "line 1: not a JSON object; use one JSON object per line"},
		{"an object over several lines", "{\n \"id\":\"x\",\"a\":1}", "line 1: incomplete JSON object"},
		{"curly quotes", `{“id”:“x”,“a”:1}`, "line 1: curly quotes"},
		{"half a character", `{"id":"x","a":"\ud83d"}`, `line 1: field "a": unpaired UTF-16 surrogate`},
		{"a long line", "\n" + strings.Repeat("x", maxLine+1), "line 2: too long (16777217 bytes; the limit is 16777216)"},
		{"two values", `{"id":"x","a":1} {"id":"y","a":1}`, "more than one"},
		{"twice", "{\"id\":\"x\",\"a\":1}\n\n{\"id\":\"x\",\"a\":2}", `line 3: duplicate id "x" (first used on line 1)`},
		{"column name", `{"id":"x","a?b":1}`, `column name "a?b"`},
		{"NUL", `{"id":"x","a":"\u0000"}`, "NUL"},
	} {
		t.Run(c.name, func(t *testing.T) {
			_, err := parseInput([]byte(c.text))
			assert.ErrorContains(t, err, c.want)
		})
	}
}

// compared makes three keys with equal rows, calls plant to change some of them, and compares.
func compared(t *testing.T, plant func(m *miniredis.Miniredis, db *sql.DB)) *Comparison {
	t.Helper()
	m := miniredis.RunT(t)
	rdb := redis.NewClient(&redis.Options{Addr: m.Addr()})
	t.Cleanup(func() { _ = rdb.Close() })
	db, dialect, err := store.Open(t.Context(), "sqlite:"+filepath.Join(t.TempDir(), "x.db"))
	require.NoError(t, err)
	t.Cleanup(func() { _ = db.Close() })
	data := &dataset{columns: []flush.Column{
		{Name: "name", Type: flush.Text}, {Name: "n", Type: flush.Int64}, {Name: "f", Type: flush.Float64}, {Name: "b", Type: flush.Bool},
	}}
	mapping := data.mapping("j")
	sink, err := flush.NewSQL(db, dialect, []flush.Mapping{mapping})
	require.NoError(t, err)
	require.NoError(t, sink.Migrate(t.Context()))
	for _, id := range []string{"1", "2", "3"} {
		m.HSet(dataKey("j", id), "name", "n"+id, "n", id, "f", "3.0", "b", "true")
		_, err := db.Exec(`INSERT INTO items (id, name, n, f, b, lockkeeper_version) VALUES (?, ?, ?, 3.0, 1, 1)`, id, "n"+id, id)
		require.NoError(t, err)
	}
	plant(m, db)
	c, err := compare(t.Context(), rdb, db, "j", &mapping)
	require.NoError(t, err)
	return c
}

func TestCompareFindsEveryDifference(t *testing.T) {
	exec := func(query string) func(*miniredis.Miniredis, *sql.DB) {
		return func(_ *miniredis.Miniredis, db *sql.DB) {
			_, err := db.Exec(query)
			assert.NoError(t, err)
		}
	}
	for _, c := range []struct {
		name  string
		plant func(*miniredis.Miniredis, *sql.DB)
		want  int
	}{
		{"equal", func(*miniredis.Miniredis, *sql.DB) {}, 0},
		{"stale text", exec(`UPDATE items SET name = 'old' WHERE id = '2'`), 1},
		{"stale number", exec(`UPDATE items SET n = 99 WHERE id = '2'`), 1},
		{"stale float", exec(`UPDATE items SET f = 3.5 WHERE id = '2'`), 1},
		{"stale bool", exec(`UPDATE items SET b = 0 WHERE id = '2'`), 1},
		{"null for a value", exec(`UPDATE items SET name = NULL WHERE id = '2'`), 1},
		{"lost row", exec(`DELETE FROM items WHERE id = '3'`), 1},
		{"lost delete", func(m *miniredis.Miniredis, _ *sql.DB) { m.Del(dataKey("j", "1")) }, 1},
		{"empty for null", func(m *miniredis.Miniredis, db *sql.DB) {
			m.HDel(dataKey("j", "1"), "name")
			exec(`UPDATE items SET name = '' WHERE id = '1'`)(m, db)
		}, 1},
		{"two", func(m *miniredis.Miniredis, _ *sql.DB) { m.HSet(dataKey("j", "1"), "n", "5", "name", "x") }, 2},
	} {
		t.Run(c.name, func(t *testing.T) {
			if got := compared(t, c.plant); got.Differences != c.want {
				t.Errorf("%d differences %v, want %d", got.Differences, got.Examples, c.want)
			}
		})
	}
}

func TestSummaryIsNotOKWithoutItsFaults(t *testing.T) {
	good := func() (*scenario, *Comparison, *Summary) {
		b := newBoard([]string{"a", "b"})
		b.takeover = []Takeover{{Cause: "killed"}}
		b.refused = 1
		return &scenario{environment: &environment{data: &dataset{}}, board: b, writer: &writer{}}, &Comparison{Keys: 1, Rows: 1}, &Summary{}
	}
	for _, c := range []struct {
		name  string
		spoil func(*scenario, *Comparison, *Summary)
		ok    bool
	}{
		{"good", func(*scenario, *Comparison, *Summary) {}, true},
		{"a difference", func(_ *scenario, c *Comparison, _ *Summary) { c.Differences = 1 }, false},
		{"nothing compared", func(_ *scenario, c *Comparison, _ *Summary) { c.Keys = 0 }, false},
		{"no takeover", func(s *scenario, _ *Comparison, _ *Summary) { s.board.takeover = nil }, false},
		{"nothing refused", func(s *scenario, _ *Comparison, _ *Summary) { s.board.refused = 0 }, false},
		{"parked", func(_ *scenario, _ *Comparison, sum *Summary) { sum.Parked = 1 }, false},
		{"a view doubled", func(_ *scenario, _ *Comparison, sum *Summary) { sum.Views = &Views{Counted: 1, Stored: 2} }, false},
		{"a view lost by the load", func(_ *scenario, _ *Comparison, sum *Summary) { sum.Reloaded = &Reload{Views: &Views{Counted: 1}} }, false},
		{"a failure", func(_ *scenario, _ *Comparison, sum *Summary) { sum.fail(ErrUsage) }, false},
		{"input lost", func(s *scenario, _ *Comparison, _ *Summary) {
			s.data = &dataset{restore: true, records: make([]record, 2)}
		}, false},
	} {
		t.Run(c.name, func(t *testing.T) {
			s, cmp, sum := good()
			c.spoil(s, cmp, sum)
			sum.finish(s, cmp, false)
			if sum.OK != c.ok {
				t.Errorf("OK %t, failures %v", sum.OK, sum.Failures)
			}
		})
	}
}

func TestBoardMeasuresGaps(t *testing.T) {
	b := newBoard([]string{"a", "b"})
	a, other := &process{name: "a"}, &process{name: "b"}
	at := func(ms int) time.Time { return b.start.Add(time.Duration(ms) * time.Millisecond) }
	b.apply(report{a, at(0), event{Kind: active, Epoch: 1}})
	b.apply(report{a, at(1000), event{Kind: freezing}})
	b.apply(report{other, at(1250), event{Kind: active, Epoch: 2}})
	b.apply(report{a, at(2000), event{Kind: refused, Epoch: 1}})
	b.apply(report{a, at(2001), event{Kind: endedTerm, Epoch: 1}}) // this worker was no longer active, so there is no outage
	require.Equal(t, b.refused, 1)
	require.Equal(t, b.outage, nil)
	require.Equal(t, b.active, "b")
	require.Len(t, b.takeover, 1)
	got := b.takeover[0]
	assert.Equal(t, got.GapMS, 250)
	assert.Equal(t, got.Cause, "stopped")
	assert.Equal(t, got.From, "a")
	assert.Equal(t, got.To, "b")
	assert.Equal(t, got.Epoch, 2)
}

func TestPulse(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		answers := []error{nil, errors.New("gone"), nil, errors.New("gone")}
		asked := 0
		p := newHeartbeat(func(context.Context) error {
			err := answers[min(asked, len(answers)-1)]
			asked++
			return err
		})
		p.timeout = 500 * time.Millisecond
		ended := false
		p.run(t.Context(), func() { ended = true })
		silent, err := p.downtime()
		assert.True(t, ended)
		assert.GreaterOrEqual(t, asked, 5)
		assert.GreaterOrEqual(t, silent, p.timeout)
		assert.Error(t, err)
		p.record(nil)
		if silent, err := p.downtime(); silent != 0 || err != nil {
			t.Errorf("it answers again: %s, %v", silent, err)
		}
	})
}

func TestWhatIsNotKnownIsNotShown(t *testing.T) {
	b := newBoard([]string{"a"})
	s := &screen{scenario: &scenario{environment: &environment{redis: "host:1", options: &Options{Width: func() int { return 80 }}}, board: b, writer: &writer{}}}
	r := snapshot{err: errors.New("refused"), downtime: 3200 * time.Millisecond, rows: 7}
	const want = "Redis at host:1 has been UNRESPONSIVE for 3.2 s (refused)"
	frame := strings.Join(s.lines(r), "\n")
	assert.Contains(t, frame, "  backlog    unknown: "+want)
	assert.Contains(t, frame, "  database   7 rows")
}

// Without a terminal, each event has one line, an outage has two, and a quiet time has none.
func TestOnlyEventsArePrintedWithoutATerminal(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var out strings.Builder
		b, p := newBoard([]string{"a"}), newHeartbeat(nil)
		s := newScreen(&scenario{environment: &environment{redis: "host:1", options: &Options{Screen: &out}}, board: b, heartbeat: p})
		ctx, stop := context.WithCancel(t.Context())
		go s.run(ctx)
		synctest.Wait()
		out.Reset() // the title

		time.Sleep(100 * time.Millisecond) // so that no event comes at the instant at which the screen looks
		for _, happen := range []func(){
			func() { b.apply(report{&process{name: "a"}, time.Now(), event{Kind: active, Epoch: 1}}) },
			func() { b.apply(report{&process{name: "a"}, time.Now(), event{Kind: wrote}}) },
			func() { p.record(nil); p.record(errors.New("refused")) },
			func() { p.record(nil) },
		} {
			happen()
			time.Sleep(5 * time.Second)
		}
		b.log("the end")
		stop()
		synctest.Wait()

		const want = `  0.10 s  a is active (epoch 1)
 10.20 s  Redis at host:1 has been UNRESPONSIVE for 0.1 s (refused)
 15.20 s  Redis at host:1 is responding again
 20.10 s  the end
`
		if out.String() != want {
			t.Errorf("the screen has\n%swant\n%s", &out, want)
		}
	})
}

func TestLinesAreCutToTheTerminal(t *testing.T) {
	assert.Equal(t, truncate("früh und spät", 4), "früh")
}

// A fakeStdin is the standard input of a fake worker. It passes commands to the test.
type fakeStdin struct{ told chan string }

func (s fakeStdin) Write(p []byte) (int, error) {
	s.told <- strings.TrimSpace(string(p))
	return len(p), nil
}

func (fakeStdin) Close() error { return nil }

// If a worker loses its lease before it has read a batch, the director stops the next one.
func TestFreezeTakesTheNextWorker(t *testing.T) {
	b := newBoard([]string{"a", "b"})
	a, other := &process{name: "a", stdin: fakeStdin{make(chan string, 9)}}, &process{name: "b", stdin: fakeStdin{make(chan string, 9)}}
	d := &faultInjector{board: b, fleet: &fleet{processes: []*process{a, other}}, ttl: time.Second}
	b.apply(report{a, time.Now(), event{Kind: active, Epoch: 1}})
	type result struct {
		stopped bool
		err     error
	}
	done := make(chan result, 1)
	go func() {
		stopped, err := d.freeze(t.Context(), a)
		done <- result{stopped, err}
	}()
	require.Equal(t, <-a.stdin.(fakeStdin).told, cmdFreeze)
	b.apply(report{a, time.Now(), event{Kind: endedTerm, Epoch: 1, Error: "lost"}})
	b.apply(report{other, time.Now(), event{Kind: active, Epoch: 2}})
	got := <-done
	require.False(t, got.stopped)
	require.NoError(t, got.err)
	assert.Equal(t, <-a.stdin.(fakeStdin).told, cmdCancelFreeze)
	assert.Equal(t, d.activeProcess(t.Context()), other)
}
