package flush

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/flush/internal/scan"
	"github.com/lockkeeper/lockkeeper/flush/internal/worker"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

// A reportCounter stands in for Redis, and counts the reports that it accepts.
type reportCounter struct {
	lockkeeper.Conn
	accepted atomic.Int64
	rejects  atomic.Bool
}

func (*reportCounter) OneServer() bool { return true }

func (c *reportCounter) EvalSha(context.Context, string, []string, []string) (any, error) {
	if c.rejects.Load() {
		return nil, errors.New("ERR rejected")
	}
	c.accepted.Add(1)
	return []any{"1", []any{}}, nil
}

// startIdleReporter starts the reports of an active worker that has scanned the mappings "likes" and "views". The
// count starts after those scans are reported.
func startIdleReporter(t *testing.T) (*Engine, *reportCounter) {
	t.Helper()
	redis := &reportCounter{}
	e, err := NewObserver(redis, "", "counters")
	require.NoError(t, err)
	t.Cleanup(e.reporter.startReports(t.Context(), "worker", "config", "go"))

	e.reporter.beginEpoch(1)
	recordIdleScan(e.reporter, "likes", time.Millisecond)
	recordIdleScan(e.reporter, "views", time.Millisecond)
	redis.accepted.Store(0)
	return e, redis
}

// recordIdleScan records a scan that found nothing, and waits for the report if it triggers one.
func recordIdleScan(r *reporter, mapping string, took time.Duration) {
	r.RecordScan(scan.Result{Table: mapping, At: time.Now(), Took: took}, nil, time.Now())
	synctest.Wait()
}

func TestIdleWorkerReportsEveryTwoSeconds(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		e, redis := startIdleReporter(t)
		e.reporter.RecordPass(nil)
		recordIdleScan(e.reporter, "views", time.Millisecond)
		redis.accepted.Store(0)

		for i := range 30 {
			time.Sleep(700 * time.Millisecond)
			took := time.Duration(i) * time.Millisecond
			e.reporter.RecordPass(nil)
			e.reporter.RecordScanRequest(0)
			recordIdleScan(e.reporter, "likes", took)
			recordIdleScan(e.reporter, "views", took)
		}

		assert.Equal(t, redis.accepted.Load(), 10, "reports in 21 s")
	})
}

func TestNewsIsReportedImmediately(t *testing.T) {
	t.Parallel()
	scanned := func(result scan.Result, err error) func(*reporter) {
		result.Table = "likes"
		return func(r *reporter) { r.RecordScan(result, err, time.Now()) }
	}
	tests := map[string]func(*reporter){
		"scan request answered":  func(r *reporter) { r.RecordScanRequest(2) },
		"check request answered": func(r *reporter) { r.RecordCheckRequest(2) },
		"epoch began":            func(r *reporter) { r.beginEpoch(2) },
		"epoch ended":            func(r *reporter) { r.endEpoch() },
		"change capture failed":  func(r *reporter) { r.RecordFollow(scan.FollowState{Method: FollowsByScan}) },
		"scan withdrawn":         func(r *reporter) { r.ForgetScan("likes") },
		"scan failed":            scanned(scan.Result{}, errors.New("timeout")),
		"scan found a change":    scanned(scan.Result{Changed: 1}, nil),
		"scan refused deletes":   scanned(scan.Result{Refused: true}, nil),
		"scan became slow":       scanned(scan.Result{Took: 3 * time.Second}, nil),
	}
	for name, record := range tests {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				e, redis := startIdleReporter(t)

				record(e.reporter)
				synctest.Wait()

				assert.Equal(t, redis.accepted.Load(), 1)
			})
		})
	}
}

func TestIdleScanReportsEarlierNews(t *testing.T) {
	t.Parallel()
	tests := map[string]func(*reporter){
		"first pass":   func(r *reporter) { r.RecordPass(nil) },
		"failed pass":  func(r *reporter) { r.RecordPass(errors.New("timeout")) },
		"rows written": func(r *reporter) { r.RecordBatch(worker.Stats{Upserts: 1}) },
		"backlog":      func(r *reporter) { r.RecordBacklog(scan.Backlog{Table: "likes", Entries: 1}) },
		"readiness":    func(r *reporter) { r.recordReadiness(nil) },
		"overdue scan": func(r *reporter) { r.MoveScanDue("likes", time.Now().Add(-5100*time.Millisecond)) },
	}
	for name, record := range tests {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				e, redis := startIdleReporter(t)

				record(e.reporter)
				recordIdleScan(e.reporter, "views", time.Millisecond)

				assert.Equal(t, redis.accepted.Load(), 1)
			})
		})
	}
}

func TestIdleScanRepeatsFailedReport(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		e, redis := startIdleReporter(t)
		redis.rejects.Store(true)
		e.reporter.RecordScanRequest(2)
		synctest.Wait()
		redis.rejects.Store(false)

		recordIdleScan(e.reporter, "likes", time.Millisecond)
		recordIdleScan(e.reporter, "views", time.Millisecond)

		assert.Equal(t, redis.accepted.Load(), 1)
	})
}

// A load looks for running workers right after Redis has lost its data.
func TestLostReportIsRepeatedImmediately(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		e, redis := startIdleReporter(t)

		e.guard.ReportSoon()
		synctest.Wait()

		assert.Equal(t, redis.accepted.Load(), 1)
	})
}
