package bench

import (
	"context"
	"errors"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

func TestHistogram(t *testing.T) {
	for i, v := range []uint64{0, 1, 63, 64, 127} {
		if got := bucket(v); got != int(v) || middle(got) != time.Duration(v) {
			t.Errorf("%d: %d is in bucket %d, around %d", i, v, got, middle(got))
		}
	}
	if last := bucket(1<<63 - 1); last >= len((&histogram{}).counts) {
		t.Errorf("the longest time is in bucket %d", last)
	}
	for i := 1; i < 64*20; i++ {
		require.Equal(t, bucket(uint64(middle(i))), i)
		require.Greater(t, middle(i), middle(i-1))
	}
	random := rand.New(rand.NewPCG(1, 2))
	var one, other histogram
	var all []time.Duration
	for i := range 20000 {
		d := time.Duration(random.ExpFloat64() * 1e6)
		all = append(all, d)
		if h := []*histogram{&one, &other}[i%2]; true {
			h.add(d)
		}
	}
	one.merge(&other)
	slices.Sort(all)
	for _, share := range []float64{0, 0.5, 0.99, 0.9999, 1} {
		want := all[min(len(all)-1, int(share*float64(len(all))))]
		if got := one.percentile(share); got < want-want/64-1 || got > want+want/64+1 {
			t.Errorf("%g: %s, want about %s", share, got, want)
		}
	}
	assert.Equal(t, one.max, all[len(all)-1])
	assert.Equal(t, one.n, 20000)
	assert.Equal(t, (&histogram{}).percentile(0.5), 0)
}

func TestNumbers(t *testing.T) {
	for us, want := range map[float64]string{
		0: "0.0 us", 0.94: "0.9 us", 9.94: "9.9 us", 9.96: "10 us", 31.4: "31 us", 999.4: "999 us", 999.6: "1.0 ms",
		1440: "1.4 ms", 9960: "10 ms", 61000: "61 ms", 999600: "1.0 s", 2.5e6: "2.5 s",
	} {
		assert.Equal(t, duration(us), want, us)
	}
	for n, want := range map[float64]string{0: "0", 7: "7", 99.6: "100", 999: "999", 1000: "1,000", 123456.7: "123,457", 1e6: "1,000,000"} {
		assert.Equal(t, grouped(n), want, n)
	}
	got := roughly(123456) + " " + about(2340) + " " + number(0.01234) + " " + number(2) + " " + count(1, "lock", "locks") + " " + count(2000, "lock", "locks")
	assert.Equal(t, got, "120,000 2.3 ms 0.012 2 1 lock 2,000 locks")
}

func TestInfo(t *testing.T) {
	const info = "# CPU\r\nused_cpu_sys:1.5\r\nused_cpu_user:2.25\r\nused_cpu_sys_children:9\r\n\r\n# Commandstats\r\n" +
		"cmdstat_eval:calls=3,usec=10,usec_per_call=3.33,rejected_calls=0,failed_calls=0\r\ncmdstat_evalsha:calls=1,usec=32,usec_per_call=32.00\r\n"
	assert.Equal(t, serverCPU(info), 3.75e6)
	assert.Equal(t, scriptTime(info), 42)
	if cpu, scripts := serverCPU("used_cpu_user:1\r\n"), scriptTime("# Commandstats\r\n"); cpu != -1 || scripts != -1 {
		t.Errorf("missing fields: %g, %g", cpu, scripts)
	}
	unknown, known := usage{process: [2]time.Duration{-1, -1}, server: -1, scripts: -1}, usage{server: 5, scripts: 5, requests: 4}
	c := known.cost(unknown, 2)
	assert.Equal(t, c.ServerCPU, nil)
	assert.Equal(t, c.ServerScripts, nil)
	assert.Equal(t, c.ProcessCPU, nil)
	assert.Equal(t, c.Requests, 2)
	c = known.cost(usage{server: 9}, 1)
	assert.Equal(t, c.ServerCPU, nil, "after a restart of the server", c)
	c = known.cost(usage{}, 0)
	assert.Equal(t, c.ServerCPU, nil)
	assert.Equal(t, c.Requests, 0)
}

func TestTerms(t *testing.T) {
	for _, tt := range []struct {
		d, rtt time.Duration
		leases int
		term   time.Duration
	}{
		{15 * time.Second, 30 * time.Microsecond, 2000, 5 * time.Second},
		{time.Second, 30 * time.Microsecond, 2000, time.Second},
		{4 * time.Second, 20 * time.Millisecond, 11 * maxBatch, 2 * time.Second},
		{15 * time.Second, 600 * time.Millisecond, maxBatch, 6 * time.Second},
	} {
		b := &bench{o: Options{Leases: 2000}}
		b.out.RoundTrip = &Timing{P50: micros(tt.rtt)}
		leases, term := b.planRenewals(tt.d)
		assert.Equal(t, leases, tt.leases)
		assert.Equal(t, term, tt.term)
	}
}

// The benchmark measures some renewals even if taking the leases used up the time.
func TestWatchFor(t *testing.T) {
	for left, want := range map[time.Duration]time.Duration{-time.Second: 500 * time.Millisecond, 2 * time.Second: 2 * time.Second} {
		if got := watchFor(left, time.Second); got != want {
			t.Errorf("with %s left it watches for %s", left, got)
		}
	}
}

func TestCrew(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		each := func(ctx context.Context, log *samples) error {
			for log.isRunning() {
				began := time.Now()
				time.Sleep(time.Millisecond)
				log.add(began, time.Now())
			}
			return ctx.Err()
		}
		got, err := runWorkers(t.Context(), 100*time.Millisecond, []worker{each, each})
		if err != nil || got.early || got.took.n == 0 || int64(got.all) <= got.took.n || got.elapsed != 95*time.Millisecond {
			t.Errorf("early %t, %d of %d counted, in %s: %v", got.early, got.took.n, got.all, got.elapsed, err)
		}

		stuck := func(ctx context.Context, _ *samples) error { <-ctx.Done(); return nil }
		if got, err := runWorkers(t.Context(), 10*time.Millisecond, []worker{stuck}); err != nil || got.took.n != 0 {
			t.Errorf("an endless wait is not cut short: %v", err)
		}

		broken := errors.New("broken")
		got, err = runWorkers(t.Context(), time.Minute, []worker{each, stuck, func(context.Context, *samples) error { return broken }})
		if !errors.Is(err, broken) || !got.early {
			t.Errorf("one fails: %v", err)
		}

		ctx, cancel := context.WithCancel(t.Context())
		time.AfterFunc(20*time.Millisecond, cancel)
		got, err = runWorkers(ctx, time.Minute, []worker{each})
		require.ErrorIs(t, err, context.Canceled)
		assert.True(t, got.early)

		lost := &outageError{broken}
		spoilt, spoil := context.WithCancelCause(t.Context())
		spoil(lost)
		begun := time.Now()
		_, err = runWorkers(spoilt, time.Minute, []worker{stuck})
		assert.ErrorIs(t, err, lost)
		if took := time.Since(begun); took >= grace {
			t.Errorf("it waited %s for a server in trouble", took)
		}
	})
}

func TestTrouble(t *testing.T) {
	for line, want := range map[string]bool{
		"NOSCRIPT No matching script": false, "NOPERM no": false, "ERR Error compiling script": false,
		"READONLY You can't write": true, "OOM command not allowed": true, "LOADING Redis is loading": true,
		"ERR max number of clients reached": true,
	} {
		assert.Equal(t, isOutage(lockkeeper.NewReplyError(line)), want, line)
	}
	if isOutage(context.Canceled) || !isOutage(context.DeadlineExceeded) || !isOutage(errors.New("EOF")) {
		t.Error("errors of the network")
	}
}

// TestPatience: an outage ends the run, but not a stall, nor failures while the clients close.
func TestPatience(t *testing.T) {
	eof := errors.New("EOF")
	start := time.Now()
	ends := func(at ...time.Duration) bool {
		ctx, stop := context.WithCancelCause(t.Context())
		defer stop(nil)
		m := &meter{stop: stop}
		for _, d := range at {
			if d < 0 {
				m.since.Store(0) // like an answer
				continue
			}
			m.recordFailure(eof, start.Add(d))
		}
		return errors.Is(context.Cause(ctx), eof)
	}
	const answer = -1
	switch {
	case ends(0, maxOutage-1), ends(0, answer, maxOutage, maxOutage+1), ends(time.Hour):
		t.Error("a stall has ended the run")
	case !ends(0, maxOutage), !ends(0, answer, 1, 2, 1+maxOutage):
		t.Error("an outage has not ended it")
	}
	m := &meter{stop: func(error) { t.Error("closing has ended it") }}
	m.closing.Store(true)
	m.recordFailure(eof, start)
	m.recordFailure(eof, start.Add(time.Hour))
}

func TestKeysOf(t *testing.T) {
	for key, want := range map[string]string{
		"p:a":   "p:a {p:a}:lk-fence {p:a}:lk-line {p:a}:lk-places",
		"{p}:a": "{p}:a {p}:a:lk-fence {p}:a:lk-line {p}:a:lk-places",
	} {
		assert.Equal(t, strings.Join(keysOf(key), " "), want, key)
	}
}

// With one goroutine, no row appears twice, and the announcement has the right load.
func TestOneGoroutine(t *testing.T) {
	var told string
	b := &bench{o: Options{Goroutines: 1, Leases: 10, Duration: time.Minute, Announce: func(text string) { told = text }}}
	names := make(map[string]bool)
	for _, s := range b.steps() {
		if names[s.name] || strings.HasPrefix(s.name, rowHandOff+" in one process") {
			t.Errorf("the step %q measures nothing new", s.name)
		}
		names[s.name] = true
	}
	b.announce()
	assert.Equal(t, len(names), 4)
	assert.Contains(t, told, "with up to 1 request at a time (4 for the handoff between clients) and ")
	timing := &Timing{Complete: true, Goroutines: 1, Connections: 1, P50: 1, PerSecond: 1}
	var out strings.Builder
	err := (&Result{Goroutines: 1, FreeLock: timing, FreeLockParallel: timing, Complete: true}).Print(&out)
	require.NoError(t, err)
	assert.Equal(t, strings.Count(out.String(), "uncontended, 1 goroutine"), 1)
	assert.NotContains(t, out.String(), "concurrent")
}

func TestPrintNothing(t *testing.T) {
	var b strings.Builder
	r := Result{Redis: "h:1", Error: "interrupted", Notes: []string{"a note"}}
	require.NoError(t, r.Print(&b))
	got := b.String()
	assert.Contains(t, got, "Redis at h:1")
	assert.Contains(t, got, "note            a note\nINCOMPLETE      ")
}
