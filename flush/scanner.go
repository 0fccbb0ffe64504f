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
	routes   []*route
	next     map[*route]time.Time
	failures map[*route]int // in a row
	answered int64          // the last request for a scan
}

// scannedRoutes returns the routes of the mappings with a Scan.
func (e *Engine) scannedRoutes() []*route {
	return slices.DeleteFunc(slices.Clone(e.routes), func(r *route) bool { return r.Scan == 0 })
}

// startScans starts the scans of the mappings. The first scan of each begins at once, because
// the process that was active before may have missed one. stop waits until they have ended.
func (e *Engine) startScans(ctx context.Context) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	s := &scanner{engine: e, routes: e.scannedRoutes(), next: make(map[*route]time.Time), failures: make(map[*route]int)}
	e.self.change(func(*Member) {
		for _, r := range s.routes {
			e.self.scanDue[r.Table] = time.Now()
		}
	})
	var scans sync.WaitGroup
	scans.Go(func() {
		for len(s.routes) > 0 && ctx.Err() == nil {
			s.scanDue(ctx)
			soonest := slices.MinFunc(s.routes, func(a, b *route) int { return s.next[a].Compare(s.next[b]) })
			_ = rest(ctx, min(controlRest, time.Until(s.next[soonest]))) // the loop checks ctx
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
	results, errs := e.scanAll(ctx, due, e.settleGone)
	if ctx.Err() != nil {
		return
	}
	if errors.Is(errors.Join(errs...), ErrPaused) { // all mappings are scanned as soon as the hold or the load ends
		for _, r := range s.routes {
			s.next[r] = time.Now().Add(controlRest)
		}
		return
	}
	for i, r := range due {
		s.reportScan(r, results[i], errs[i])
	}
	s.answered = request
	e.self.change(func(m *Member) { m.ScanRequest = request })
}

// reportScan logs and reports the result of a scan, and plans the next one.
func (s *scanner) reportScan(r *route, result ScanResult, err error) {
	e, pause := s.engine, r.Scan
	if err == nil {
		s.failures[r] = 0
	} else {
		result.Trouble = err.Error()
		e.cfg.Logger.Warn("scan failed; the next one tries again", "job", e.cfg.Job, "table", r.Table, "error", err)
		pause = min(pause, max(controlRest, result.Took)<<min(s.failures[r], 6))
		s.failures[r]++
	}
	if result.Refused {
		e.cfg.Logger.Error("scan: too many keys have disappeared, so no row is deleted", "job", e.cfg.Job, "table", r.Table,
			"gone", result.Gone, "of", result.Keys+result.Gone, "most", r.ScanDeletes)
	}
	s.next[r] = time.Now().Add(pause)
	e.self.change(func(m *Member) {
		m.Scans = slices.DeleteFunc(slices.Clone(m.Scans), func(s ScanResult) bool { return s.Table == r.Table })
		m.Scans = append(m.Scans, result)
		if err == nil {
			e.self.scanDue[r.Table] = s.next[r]
		}
	})
}

// ErrScanFailed means that a scan for Engine.AwaitScans could not mark all changes.
var ErrScanFailed = errors.New("flush: a scan has failed")

// scanPoll is how often AwaitScans looks for the answer.
const scanPoll = 100 * time.Millisecond

// AwaitScans returns when each mapping with a Scan has had a scan that began after the call. Then all earlier
// changes are marked or flushed. It asks the active process for these scans. If no process takes such requests, it
// scans by itself, but marks no deletes. While the job holds, it returns ErrEmptied.
func (e *Engine) AwaitScans(ctx context.Context) error {
	scanned, err := e.awaitWorkerScans(ctx)
	left := slices.DeleteFunc(e.scannedRoutes(), func(r *route) bool {
		return slices.ContainsFunc(scanned, func(s ScanResult) bool { return s.Table == r.Table })
	})
	if err != nil || len(left) == 0 {
		return err
	}
	_, errs := e.scanAll(ctx, left, func(_ context.Context, r *route, gone goneKeys, _ *ScanResult) error {
		if r.ScanDeletes == 0 || len(gone.fresh) == 0 {
			return nil
		}
		return fmt.Errorf("%w: keys of the table %s have disappeared, and only the next scan of an active process deletes their rows", ErrScanFailed, r.Table)
	})
	return errors.Join(errs...)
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
		case len(worker.ScanDelays) == 0 || time.Since(lastActive) > memberLife:
			return nil, nil
		case isActive && request != 0 && worker.ScanRequest >= request:
			return worker.Scans, firstFailure(worker.Scans)
		case request == 0 || s.scanRequest < request: // a failover may have lost it
			if request, err = e.ledger.RequestScan(ctx); err != nil {
				return nil, err
			}
		}
		if err := rest(ctx, scanPoll); err != nil {
			return nil, err
		}
	}
}

// nextWorker returns the active process, or else one that is ready to become active, or else the zero Member.
func (s *Status) nextWorker() (next Member, isActive bool) {
	for _, m := range s.Members {
		switch {
		case m.Age >= memberLife:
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
