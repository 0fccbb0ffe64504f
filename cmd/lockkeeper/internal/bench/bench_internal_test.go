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

const bucketsPerDoubling = 64

func TestHistogramBucketsCoverAllDurations(t *testing.T) {
	for _, exact := range []uint64{0, 1, 63, 64, 127} { // small values each have their own bucket
		assert.Equal(t, bucket(exact), int(exact))
		assert.Equal(t, middle(int(exact)), time.Duration(exact))
	}
	assert.Less(t, bucket(1<<63-1), len(new(histogram).counts), "the longest duration")

	for i := 1; i < bucketsPerDoubling*20; i++ {
		require.Equal(t, bucket(uint64(middle(i))), i)
		require.Greater(t, middle(i), middle(i-1))
	}
}

func TestHistogramEstimatesPercentilesAfterMerge(t *testing.T) {
	const sampleCount = 20000
	random := rand.New(rand.NewPCG(1, 2))
	var halves [2]histogram
	var all []time.Duration
	for i := range sampleCount {
		d := time.Duration(random.ExpFloat64() * 1e6)
		all = append(all, d)
		halves[i%2].add(d)
	}
	slices.Sort(all)

	merged := &halves[0]
	merged.merge(&halves[1])

	for _, quantile := range []float64{0, 0.5, 0.99, 0.9999, 1} {
		want := all[min(len(all)-1, int(quantile*float64(len(all))))]
		tolerance := want/bucketsPerDoubling + 1
		assert.GreaterOrEqual(t, merged.percentile(quantile), want-tolerance, quantile)
		assert.LessOrEqual(t, merged.percentile(quantile), want+tolerance, quantile)
	}
	assert.Equal(t, merged.max, all[len(all)-1])
	assert.Equal(t, merged.n, sampleCount)
	assert.Equal(t, (&histogram{}).percentile(0.5), 0)
}

func TestNumbersAreRoundedForDisplay(t *testing.T) {
	for us, want := range map[float64]string{
		0: "0.0 us", 0.94: "0.9 us", 9.94: "9.9 us", 9.96: "10 us", 31.4: "31 us", 999.4: "999 us", 999.6: "1.0 ms",
		1440: "1.4 ms", 9960: "10 ms", 61000: "61 ms", 999600: "1.0 s", 2.5e6: "2.5 s",
	} {
		assert.Equal(t, duration(us), want, us)
	}

	for n, want := range map[float64]string{
		0: "0", 7: "7", 99.6: "100", 999: "999", 1000: "1,000", 123456.7: "123,457", 1e6: "1,000,000",
	} {
		assert.Equal(t, grouped(n), want, n)
	}

	assert.Equal(t, roughly(123456), "120,000")
	assert.Equal(t, about(2340), "2.3 ms")
	assert.Equal(t, number(0.01234), "0.012")
	assert.Equal(t, number(2), "2")
	assert.Equal(t, count(1, "lock", "locks"), "1 lock")
	assert.Equal(t, count(2000, "lock", "locks"), "2,000 locks")
}

func TestInfoYieldsServerCPUAndScriptTime(t *testing.T) {
	const info = "# CPU\r\nused_cpu_sys:1.5\r\nused_cpu_user:2.25\r\nused_cpu_sys_children:9\r\n\r\n# Commandstats\r\n" +
		"cmdstat_eval:calls=3,usec=10,usec_per_call=3.33,rejected_calls=0,failed_calls=0\r\n" +
		"cmdstat_evalsha:calls=1,usec=32,usec_per_call=32.00\r\n"

	assert.Equal(t, serverCPU(info), (1.5+2.25)*1e6)
	assert.Equal(t, scriptTime(info), 10+32)
	assert.Equal(t, serverCPU("used_cpu_user:1\r\n"), -1, "a field is missing")
	assert.Equal(t, scriptTime("# Commandstats\r\n"), -1, "the fields are missing")
}

func TestCostOmitsUnknownValues(t *testing.T) {
	unknown := usage{process: [2]time.Duration{-1, -1}, server: -1, scripts: -1}
	known := usage{server: 5, scripts: 5, requests: 4}

	c := known.cost(unknown, 2)
	assert.Equal(t, c.ServerCPU, nil)
	assert.Equal(t, c.ServerScripts, nil)
	assert.Equal(t, c.ProcessCPU, nil)
	assert.Equal(t, c.Requests, 2)

	c = known.cost(usage{server: 9}, 1)
	assert.Equal(t, c.ServerCPU, nil, "after a server restart")

	c = known.cost(usage{}, 0)
	assert.Equal(t, c.ServerCPU, nil, "without any operations")
	assert.Equal(t, c.Requests, 0, "without any operations")
}

func TestRenewalPlanAdaptsToDurationAndLatency(t *testing.T) {
	const local = 30 * time.Microsecond
	for name, tt := range map[string]struct {
		duration, rtt, wantTTL time.Duration
		wantLeases             int
	}{
		"long run":  {duration: 15 * time.Second, rtt: local, wantLeases: 2000, wantTTL: 5 * time.Second},
		"short run": {duration: time.Second, rtt: local, wantLeases: 2000, wantTTL: time.Second},
		"remote":    {duration: 4 * time.Second, rtt: 20 * time.Millisecond, wantLeases: 11 * maxBatch, wantTTL: 2 * time.Second},
		"slow link": {duration: 15 * time.Second, rtt: 600 * time.Millisecond, wantLeases: maxBatch, wantTTL: 6 * time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			b := &bench{o: Options{Leases: 2000}}
			b.out.RoundTrip = &Timing{P50: micros(tt.rtt)}

			leases, leaseTTL := b.planRenewals(tt.duration)

			assert.Equal(t, leases, tt.wantLeases)
			assert.Equal(t, leaseTTL, tt.wantTTL)
		})
	}
}

func TestRenewalsAreMeasuredEvenIfAcquiringUsedUpTheTime(t *testing.T) {
	const leaseTTL = time.Second
	assert.Equal(t, watchFor(-time.Second, leaseTTL), leaseTTL/2)
	assert.Equal(t, watchFor(2*time.Second, leaseTTL), 2*time.Second)
}

func TestRunWorkersStopsOnTimeoutErrorOrCancellation(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		busy := func(ctx context.Context, log *samples) error {
			for log.isRunning() {
				began := time.Now()
				time.Sleep(time.Millisecond)
				log.add(began, time.Now())
			}
			return ctx.Err()
		}

		got, err := runWorkers(t.Context(), 100*time.Millisecond, []worker{busy, busy})
		assert.NoError(t, err)
		assert.False(t, got.early, "the run must last its full duration")
		assert.NotEqual(t, got.took.n, 0)
		assert.Greater(t, int64(got.all), got.took.n, "warm-up operations must not be sampled")
		assert.Equal(t, got.elapsed, 95*time.Millisecond)

		stuck := func(ctx context.Context, _ *samples) error { <-ctx.Done(); return nil }
		got, err = runWorkers(t.Context(), 10*time.Millisecond, []worker{stuck})
		assert.NoError(t, err, "an endless wait must be cut short")
		assert.Equal(t, got.took.n, 0)

		broken := errors.New("broken")
		failing := func(context.Context, *samples) error { return broken }
		got, err = runWorkers(t.Context(), time.Minute, []worker{busy, stuck, failing})
		assert.ErrorIs(t, err, broken)
		assert.True(t, got.early, "one failing worker must end the run")

		ctx, cancel := context.WithCancel(t.Context())
		time.AfterFunc(20*time.Millisecond, cancel)
		got, err = runWorkers(ctx, time.Minute, []worker{busy})
		require.ErrorIs(t, err, context.Canceled)
		assert.True(t, got.early, "cancellation must end the run")

		outage := &outageError{broken}
		aborted, abort := context.WithCancelCause(t.Context())
		abort(outage)
		start := time.Now()
		_, err = runWorkers(aborted, time.Minute, []worker{stuck})
		assert.ErrorIs(t, err, outage)
		assert.Less(t, time.Since(start), grace, "there is no grace period during an outage")
	})
}

func TestIsOutageClassifiesErrors(t *testing.T) {
	for line, want := range map[string]bool{
		"NOSCRIPT No matching script":       false,
		"NOPERM no":                         false,
		"ERR Error compiling script":        false,
		"READONLY You can't write":          true,
		"OOM command not allowed":           true,
		"LOADING Redis is loading":          true,
		"ERR max number of clients reached": true,
	} {
		assert.Equal(t, isOutage(lockkeeper.NewReplyError(line)), want, line)
	}

	assert.False(t, isOutage(context.Canceled), "cancellation")
	assert.True(t, isOutage(context.DeadlineExceeded), "a timeout")
	assert.True(t, isOutage(errors.New("EOF")), "a network error")
}

func TestOnlySustainedOutageEndsTheRun(t *testing.T) {
	eof := errors.New("EOF")
	start := time.Now()
	const response = -1 // in place of the time of a failure
	ends := func(at ...time.Duration) bool {
		ctx, stop := context.WithCancelCause(t.Context())
		defer stop(nil)
		m := &meter{stop: stop}
		for _, d := range at {
			if d == response {
				m.since.Store(0)
				continue
			}
			m.recordFailure(eof, start.Add(d))
		}
		return errors.Is(context.Cause(ctx), eof)
	}

	assert.False(t, ends(0, maxOutage-1), "a stall just below the limit")
	assert.False(t, ends(0, response, maxOutage, maxOutage+1), "two short stalls")
	assert.False(t, ends(time.Hour), "a single failure")
	assert.True(t, ends(0, maxOutage), "an outage")
	assert.True(t, ends(0, response, 1, 2, 1+maxOutage), "an outage after a stall")

	m := &meter{stop: func(error) { t.Error("failures while the clients close must not end the run") }}
	m.closing.Store(true)
	m.recordFailure(eof, start)
	m.recordFailure(eof, start.Add(time.Hour))
}

func TestKeysOfListsAllKeysOfLock(t *testing.T) {
	for key, want := range map[string]string{
		"p:a":   "p:a {p:a}:lk-fence {p:a}:lk-line {p:a}:lk-places",
		"{p}:a": "{p}:a {p}:a:lk-fence {p}:a:lk-line {p}:a:lk-places",
	} {
		assert.Equal(t, strings.Join(keysOf(key), " "), want, key)
	}
}

// With one goroutine, no row appears twice, and the announcement has the right load.
func TestOneGoroutineSkipsRedundantSteps(t *testing.T) {
	var announcement string
	b := &bench{o: Options{Goroutines: 1, Leases: 10, Duration: time.Minute}}
	b.o.Announce = func(text string) { announcement = text }

	names := make(map[string]bool)
	for _, s := range b.steps() {
		assert.False(t, names[s.name], "duplicate step", s.name)
		assert.False(t, strings.HasPrefix(s.name, rowHandOff+" in one process"), "this step needs two goroutines", s.name)
		names[s.name] = true
	}
	assert.Equal(t, len(names), 4, names)

	b.announce()
	assert.Contains(t, announcement, "with up to 1 request at a time (4 for the handoff between clients) and ")

	timing := &Timing{Complete: true, Goroutines: 1, Connections: 1, P50: 1, PerSecond: 1}
	var out strings.Builder
	err := (&Result{Goroutines: 1, FreeLock: timing, FreeLockParallel: timing, Complete: true}).Print(&out)
	require.NoError(t, err)
	assert.Equal(t, strings.Count(out.String(), "uncontended, 1 goroutine"), 1)
	assert.NotContains(t, out.String(), "concurrent")
}

func TestPrintMarksEmptyResultIncomplete(t *testing.T) {
	var b strings.Builder
	r := Result{Redis: "h:1", Error: "interrupted", Notes: []string{"a note"}}

	require.NoError(t, r.Print(&b))

	got := b.String()
	assert.Contains(t, got, "Redis at h:1")
	assert.Contains(t, got, "note            a note\nINCOMPLETE      ")
}
