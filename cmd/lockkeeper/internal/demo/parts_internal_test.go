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

	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/cli"
	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/internal/sql/sqlopen"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

func TestParseInputInfersColumnTypes(t *testing.T) {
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
	assert.Equal(t, d.records[0].fields["f"], "1.50", "a number must keep its original text")
	assert.Equal(t, d.records[1].id, "7")
}

func TestBadInputIsRefusedWithItsLine(t *testing.T) {
	for _, tt := range []struct{ name, text, want string }{
		{name: "nothing", text: "\n\n", want: "no object"},
		{name: "no id", text: `{"a":1}`, want: "line 1: missing id"},
		{name: "null id", text: `{"id":null,"a":1}`, want: "line 1: missing id"},
		{name: "only an id", text: `{"id":"x"}`, want: "no other field"},
		{name: "nested", text: "{\"id\":\"x\",\"a\":1}\n{\"id\":\"y\",\"a\":[1]}",
			want: "line 2: field \"a\": nested values"},
		{name: "an array", text: "[\n{\"id\":\"x\",\"a\":1}]",
			want: "line 1: unexpected JSON array; use one JSON object per line"},
		{name: "CSV", text: "id,a\nx,1", want: "line 1: not a JSON object; use one JSON object per line"},
		{name: "an object over several lines", text: "{\n \"id\":\"x\",\"a\":1}", want: "line 1: incomplete JSON object"},
		{name: "curly quotes", text: `{“id”:“x”,“a”:1}`, want: "line 1: curly quotes"},
		{name: "half a character", text: `{"id":"x","a":"\ud83d"}`, want: `line 1: field "a": unpaired UTF-16 surrogate`},
		{name: "a long line", text: "\n" + strings.Repeat("x", maxLine+1),
			want: "line 2: too long (16777217 bytes; the limit is 16777216)"},
		{name: "two values", text: `{"id":"x","a":1} {"id":"y","a":1}`, want: "more than one"},
		{name: "twice", text: "{\"id\":\"x\",\"a\":1}\n\n{\"id\":\"x\",\"a\":2}",
			want: `line 3: duplicate id "x" (first used on line 1)`},
		{name: "column name", text: `{"id":"x","a?b":1}`, want: `column name "a?b"`},
		{name: "NUL", text: `{"id":"x","a":"\u0000"}`, want: "NUL"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			_, err := parseInput([]byte(tt.text))
			assert.ErrorContains(t, err, tt.want)
		})
	}
}

// compareAfter creates three keys with matching rows, lets plant change them, and compares Redis with the database.
func compareAfter(t *testing.T, plant func(m *miniredis.Miniredis, db *sql.DB)) *Comparison {
	t.Helper()
	m := miniredis.RunT(t)
	rdb := redis.NewClient(&redis.Options{Addr: m.Addr()})
	t.Cleanup(func() { _ = rdb.Close() })
	db, dialect, err := sqlopen.Open(t.Context(), "sqlite:"+filepath.Join(t.TempDir(), "x.db"))
	require.NoError(t, err)
	t.Cleanup(func() { _ = db.Close() })
	data := &dataset{columns: []flush.Column{
		{Name: "name", Type: flush.Text}, {Name: "n", Type: flush.Int64},
		{Name: "f", Type: flush.Float64}, {Name: "b", Type: flush.Bool},
	}}
	mapping := data.mapping("j")
	sink, err := flush.NewSQL(db, dialect, []flush.Mapping{mapping})
	require.NoError(t, err)
	require.NoError(t, sink.Migrate(t.Context()))

	const insert = `INSERT INTO items (id, name, n, f, b, lockkeeper_version) VALUES (?, ?, ?, 3.0, 1, 1)`
	for _, id := range []string{"1", "2", "3"} {
		m.HSet(dataKey("j", id), "name", "n"+id, "n", id, "f", "3.0", "b", "true")
		_, err := db.Exec(insert, id, "n"+id, id)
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
	for _, tt := range []struct {
		name  string
		plant func(*miniredis.Miniredis, *sql.DB)
		want  int
	}{
		{name: "equal", plant: func(*miniredis.Miniredis, *sql.DB) {}, want: 0},
		{name: "stale text", plant: exec(`UPDATE items SET name = 'old' WHERE id = '2'`), want: 1},
		{name: "stale number", plant: exec(`UPDATE items SET n = 99 WHERE id = '2'`), want: 1},
		{name: "stale float", plant: exec(`UPDATE items SET f = 3.5 WHERE id = '2'`), want: 1},
		{name: "stale bool", plant: exec(`UPDATE items SET b = 0 WHERE id = '2'`), want: 1},
		{name: "null for a value", plant: exec(`UPDATE items SET name = NULL WHERE id = '2'`), want: 1},
		{name: "lost row", plant: exec(`DELETE FROM items WHERE id = '3'`), want: 1},
		{name: "lost delete", plant: func(m *miniredis.Miniredis, _ *sql.DB) { m.Del(dataKey("j", "1")) }, want: 1},
		{name: "empty for null", plant: func(m *miniredis.Miniredis, db *sql.DB) {
			m.HDel(dataKey("j", "1"), "name")
			exec(`UPDATE items SET name = '' WHERE id = '1'`)(m, db)
		}, want: 1},
		{name: "two", plant: func(m *miniredis.Miniredis, _ *sql.DB) {
			m.HSet(dataKey("j", "1"), "n", "5", "name", "x")
		}, want: 2},
	} {
		t.Run(tt.name, func(t *testing.T) {
			got := compareAfter(t, tt.plant)
			assert.Equal(t, got.Differences, tt.want, got.Examples)
		})
	}
}

func TestSummaryIsOKOnlyIfFaultsOccurredAndDataMatches(t *testing.T) {
	type outcome struct {
		scenario *scenario
		compared Comparison
		summary  Summary
	}
	for _, tt := range []struct {
		name   string
		change func(*outcome)
		wantOK bool
	}{
		{name: "good", change: func(*outcome) {}, wantOK: true},
		{name: "a difference", change: func(o *outcome) { o.compared.Differences = 1 }},
		{name: "nothing compared", change: func(o *outcome) { o.compared.Keys = 0 }},
		{name: "no takeover", change: func(o *outcome) { o.scenario.board.takeover = nil }},
		{name: "nothing rejected", change: func(o *outcome) { o.scenario.board.refused = 0 }},
		{name: "parked", change: func(o *outcome) { o.summary.Parked = 1 }},
		{name: "a view doubled", change: func(o *outcome) { o.summary.Views = &Views{Counted: 1, Stored: 2} }},
		{name: "a view lost on reload", change: func(o *outcome) { o.summary.Reloaded = &Reload{Views: &Views{Counted: 1}} }},
		{name: "a failure", change: func(o *outcome) { o.summary.fail(ErrUsage) }},
		{name: "input lost", change: func(o *outcome) {
			o.scenario.data = &dataset{restore: true, records: make([]record, 2)}
		}},
	} {
		t.Run(tt.name, func(t *testing.T) {
			b := newBoard([]string{"a", "b"})
			b.takeover = []Takeover{{Cause: "killed"}}
			b.refused = 1
			o := &outcome{
				scenario: &scenario{environment: &environment{data: &dataset{}}, board: b, writer: &writer{}},
				compared: Comparison{Keys: 1, Rows: 1},
			}
			tt.change(o)

			const endedEarly = false
			o.summary.finish(o.scenario, &o.compared, endedEarly)

			assert.Equal(t, o.summary.OK, tt.wantOK, o.summary.Failures)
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
	b.apply(report{a, at(2001), event{Kind: endedTerm, Epoch: 1}}) // no outage: this worker was already inactive

	require.Equal(t, b.refused, 1)
	require.Equal(t, b.outage, nil)
	require.Equal(t, b.active, "b")
	require.Len(t, b.takeover, 1)
	got := b.takeover[0]
	assert.Equal(t, got.GapMS, 1250-1000)
	assert.Equal(t, got.Cause, "stopped")
	assert.Equal(t, got.From, "a")
	assert.Equal(t, got.To, "b")
	assert.Equal(t, got.Epoch, 2)
}

func TestHeartbeatGivesUpAfterTimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		results := []error{nil, errors.New("gone"), nil, errors.New("gone")}
		pings := 0
		beat := newHeartbeat(func(context.Context) error {
			err := results[min(pings, len(results)-1)]
			pings++
			return err
		})
		beat.timeout = 500 * time.Millisecond

		ended := false
		beat.run(t.Context(), func() { ended = true })

		downtime, err := beat.downtime()
		assert.True(t, ended, "the heartbeat must end the demo")
		assert.GreaterOrEqual(t, pings, 5)
		assert.GreaterOrEqual(t, downtime, beat.timeout)
		assert.Error(t, err)

		beat.record(nil)
		downtime, err = beat.downtime()
		assert.Equal(t, downtime, 0, "after Redis responds again")
		assert.NoError(t, err)
	})
}

func TestScreenShowsUnknownBacklogDuringOutage(t *testing.T) {
	b := newBoard([]string{"a"})
	env := &environment{redis: "host:1", options: &Options{Screen: screenOfHeight(24)}}
	s := &screen{scenario: &scenario{environment: env, board: b, writer: &writer{}}}
	r := snapshot{err: errors.New("refused"), downtime: 3200 * time.Millisecond, rows: 7}
	const want = "Redis at host:1 has been UNRESPONSIVE for 3.2 s (refused)"

	frame := strings.Join(s.lines(r), "\n")

	assert.Contains(t, frame, "  backlog    unknown: "+want)
	assert.Contains(t, frame, "  database   7 rows")
}

func screenOfHeight(rows int) *cli.Screen {
	return &cli.Screen{Size: func() (int, int) { return 80, rows }}
}

func TestScreenDropsTheOldestMessagesFirst(t *testing.T) {
	b := newBoard([]string{"a", "b", "c", "d", "e"})
	for i := range 20 {
		b.log("event %d", i)
	}
	env := &environment{options: &Options{Screen: screenOfHeight(24)}}
	s := &screen{scenario: &scenario{environment: env, board: b, writer: &writer{}}}

	frame := s.lines(snapshot{})

	assert.Equal(t, len(frame), 23)
	assert.Contains(t, frame[len(frame)-1], "event 19")
}

// Each event prints one line, an outage prints two, and idle time prints nothing.
func TestOnlyEventsArePrintedWithoutATerminal(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var out strings.Builder
		b := newBoard([]string{"a"})
		beat := newHeartbeat(nil)
		env := &environment{redis: "host:1", options: &Options{Screen: &cli.Screen{Out: &out}}}
		s := newScreen(&scenario{environment: env, board: b, heartbeat: beat})
		ctx, stop := context.WithCancel(t.Context())
		go s.run(ctx)
		synctest.Wait()
		out.Reset() // the title

		time.Sleep(100 * time.Millisecond) // so that no event coincides with the screen's polling
		for _, happen := range []func(){
			func() { b.apply(report{&process{name: "a"}, time.Now(), event{Kind: active, Epoch: 1}}) },
			func() { b.apply(report{&process{name: "a"}, time.Now(), event{Kind: wrote}}) },
			func() { beat.record(nil); beat.record(errors.New("refused")) },
			func() { beat.record(nil) },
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
		assert.Equal(t, out.String(), want)
	})
}

// A fakeStdin is the standard input of a fake worker. It passes commands to the test.
type fakeStdin struct{ commands chan string }

func (s fakeStdin) Write(p []byte) (int, error) {
	s.commands <- strings.TrimSpace(string(p))
	return len(p), nil
}

func (fakeStdin) Close() error { return nil }

// If a worker loses its lease before it has read a batch, the fault injector targets the next one.
func TestFreezeMovesOnIfWorkerLosesLease(t *testing.T) {
	b := newBoard([]string{"a", "b"})
	stdin := fakeStdin{make(chan string, 9)}
	a := &process{name: "a", stdin: stdin}
	other := &process{name: "b", stdin: fakeStdin{make(chan string, 9)}}
	injector := &faultInjector{board: b, fleet: &fleet{processes: []*process{a, other}}, ttl: time.Second}
	b.apply(report{a, time.Now(), event{Kind: active, Epoch: 1}})

	type result struct {
		stopped bool
		err     error
	}
	done := make(chan result, 1)
	go func() {
		stopped, err := injector.freeze(t.Context(), a)
		done <- result{stopped, err}
	}()
	require.Equal(t, <-stdin.commands, cmdFreeze)
	b.apply(report{a, time.Now(), event{Kind: endedTerm, Epoch: 1, Error: "lost"}})
	b.apply(report{other, time.Now(), event{Kind: active, Epoch: 2}})

	got := <-done
	require.False(t, got.stopped, "a worker without the lease must not be frozen")
	require.NoError(t, got.err)
	assert.Equal(t, <-stdin.commands, cmdCancelFreeze)
	assert.Equal(t, injector.activeProcess(t.Context()), other)
}
