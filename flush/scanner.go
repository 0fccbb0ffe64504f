package flush

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"
)

// A scanner runs the scans of a term beside its passes: on schedule, and when an operator asks for them.
type scanner struct {
	engine   *Engine
	routes   routes
	next     map[*route]time.Time
	failures map[*route]int // in a row
	answered int64          // the last request for a scan
}

// startScans starts the scans of the mappings. The first scan of each begins at once, because
// the process that was active before may have missed one. stop waits until they have ended.
func startScans(ctx context.Context, e *Engine) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	s := &scanner{engine: e, routes: e.routes.scanned(), next: make(map[*route]time.Time), failures: make(map[*route]int)}
	var scans sync.WaitGroup
	scans.Go(func() {
		for len(s.routes) > 0 && ctx.Err() == nil {
			s.scanDue(ctx)
			soonest := slices.MinFunc(s.routes, func(a, b *route) int { return s.next[a].Compare(s.next[b]) })
			_ = sleep(ctx, min(controlInterval, time.Until(s.next[soonest]))) // the loop checks ctx
		}
	})
	return func() {
		cancel()
		scans.Wait()
	}
}

// scanDue scans the mappings that are due, and reports the results.
func (s *scanner) scanDue(ctx context.Context) {
	e, request := s.engine, s.answered
	if c, err := e.ledger.ReadControl(ctx); err == nil { // a scan that is due reports the error
		request = c.ScanRequest()
	}
	due := slices.DeleteFunc(slices.Clone(s.routes), func(r *route) bool { return request == s.answered && time.Now().Before(s.next[r]) })
	if len(due) == 0 {
		return
	}
	scans := e.scanRoutes(ctx, due, true)
	if ctx.Err() != nil {
		return
	}
	if errors.Is(joinScanErrors(scans), ErrPaused) { // all mappings are scanned as soon as the hold or the load ends
		for _, r := range s.routes {
			s.next[r] = time.Now().Add(controlInterval)
		}
		return
	}
	for _, scan := range scans {
		s.reportScan(scan.route, scan.result, scan.err)
	}
	s.answered = request
	e.self.update(func(m *Member) { m.ScanRequest = request })
}

// reportScan logs and reports the result of a scan, and plans the next one.
func (s *scanner) reportScan(r *route, result ScanResult, err error) {
	e, pause := s.engine, r.Scan
	if err == nil {
		s.failures[r] = 0
	} else {
		result.Trouble = err.Error()
		e.log.Warn("scan failed; the next one tries again", "table", r.Table, "error", err)
		pause = min(pause, max(controlInterval, result.Took)<<min(s.failures[r], 6))
		s.failures[r]++
	}
	if result.Refused {
		e.log.Error("scan: too many keys have disappeared, so no row is deleted", "table", r.Table,
			"gone", result.Gone, "of", result.Keys+result.Gone, "most", r.ScanDeletes)
	}
	s.next[r] = time.Now().Add(pause)
	e.self.recordScan(result, s.next[r])
}

// scanPoll is how often AwaitScans looks for the answer.
const scanPoll = 100 * time.Millisecond

// AwaitScans returns when each mapping with a Scan has had a scan that began after the call. Then all earlier
// changes are marked or flushed. It asks the active process for these scans. If no process takes such requests, it
// scans by itself, but marks no deletes. While the job holds, it returns ErrEmptied.
func (e *Engine) AwaitScans(ctx context.Context) error {
	scanned, err := e.awaitWorkerScans(ctx)
	left := slices.DeleteFunc(e.routes.scanned(), func(r *route) bool {
		return slices.ContainsFunc(scanned, func(s ScanResult) bool { return s.Table == r.Table })
	})
	if err != nil || len(left) == 0 {
		return err
	}
	return joinScanErrors(e.scanRoutes(ctx, left, false))
}

// awaitWorkerScans asks the active process for scans, and returns their results. It returns none if no process
// takes the request.
func (e *Engine) awaitWorkerScans(ctx context.Context) ([]ScanResult, error) {
	var request int64
	lastActive := time.Now()
	for {
		s, err := e.Status(ctx)
		if err != nil {
			return nil, err
		}
		worker, isActive := s.nextWorker()
		if isActive {
			lastActive = time.Now()
		}
		switch {
		case s.Emptied != nil && !e.cfg.AcceptEmpty:
			return nil, ErrEmptied
		case len(worker.ScanDelays) == 0 || time.Since(lastActive) > MemberTimeout:
			return nil, nil
		case isActive && request != 0 && worker.ScanRequest >= request:
			return worker.Scans, firstFailure(worker.Scans)
		case request == 0 || s.scanRequest < request: // a failover may have lost it
			if request, err = e.ledger.RequestScan(ctx); err != nil {
				return nil, err
			}
		}
		if err := sleep(ctx, scanPoll); err != nil {
			return nil, err
		}
	}
}

// nextWorker returns the active process, or else one that is ready to become active, or else the zero Member.
func (s *Status) nextWorker() (next Member, isActive bool) {
	for _, m := range s.Members {
		switch {
		case m.Age >= MemberTimeout:
		case m.Epoch > 0 && m.Epoch >= s.Epoch:
			return m, true
		case m.Trouble == "":
			next = m
		}
	}
	return next, false
}

func firstFailure(scans []ScanResult) error {
	for _, scan := range scans {
		if scan.Trouble != "" {
			return fmt.Errorf("%w: table %s: %s", ErrScanFailed, scan.Table, scan.Trouble)
		}
	}
	return nil
}
