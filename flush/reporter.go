package flush

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/job"
	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
	"github.com/lockkeeper/lockkeeper/flush/internal/scan"
	"github.com/lockkeeper/lockkeeper/flush/internal/source"
	"github.com/lockkeeper/lockkeeper/flush/internal/take"
	"github.com/lockkeeper/lockkeeper/flush/internal/worker"
	"github.com/lockkeeper/lockkeeper/internal/backoff"
	"github.com/lockkeeper/lockkeeper/sqlfence"
)

const (
	// reportInterval is how often a process reports its state.
	reportInterval = 2 * time.Second
	// readOthersEvery is how many reports a worker sends per read of the other workers' reports. Those reads can be
	// rare, because only a worker that keeps failing needs to know whether a standby could take over.
	readOthersEvery = 4
	// reportTTL is the age at which a report is removed.
	reportTTL = 6 * MemberTimeout
)

// A reporter publishes this worker's state in Redis, and caches the other workers' latest reports.
type reporter struct {
	ledger  *ledger.Ledger
	scanned []string      // the names of the mappings that are scanned
	changed chan struct{} // triggers an immediate report

	discards take.Discards // the unmapped fields of consumed entries

	mu           sync.Mutex
	me           Member
	redisRefused bool                 // Redis refused a request of the last pass
	scanDue      map[string]time.Time // when each mapping's next scan is due, by name; empty for a standby
	others       []Member             // the reports that were last read, which can include this worker's
}

// startReports reports the state of this process until stop is called.
func (r *reporter) startReports(ctx context.Context, label, config string) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	id := rand.Text()[:12]
	r.mu.Lock()
	r.me = Member{
		ID:      id,
		Label:   label,
		Config:  config,
		Started: time.Now().UTC().Truncate(time.Second),
	}
	r.mu.Unlock()
	var reports sync.WaitGroup
	reports.Go(func() {
		for sent := 0; ctx.Err() == nil; sent++ {
			r.sendReport(ctx, sent%readOthersEvery == 0)
			_ = backoff.Sleep(ctx, reportInterval, r.changed)
		}
	})
	return func() {
		cancel()
		reports.Wait()
		leave, cancel := context.WithTimeout(context.WithoutCancel(ctx), time.Second)
		defer cancel()
		// An empty report removes this worker from the list. If the request fails, its last report expires instead.
		_, _ = r.ledger.ExchangeReports(leave, id, "", reportTTL)
	}
}

// sendReport writes this worker's state to Redis. It also reads the other workers' reports if readsOthers is set or
// this worker is failing.
func (r *reporter) sendReport(ctx context.Context, readsOthers bool) {
	r.mu.Lock()
	me := r.me
	me.ScanDelays = make(map[string]time.Duration)
	for _, name := range r.scanned {
		me.ScanDelays[name] = 0 // even a standby lists these, so that AwaitScans knows that it will scan
	}
	for name, due := range r.scanDue {
		me.ScanDelays[name] = max(0, time.Since(due))
	}
	r.mu.Unlock()
	me.Discarded = r.discards.Fields()
	text, _ := json.Marshal(me) // it contains only strings, integers and valid times
	var maxAge time.Duration    // zero reads no reports
	if readsOthers || me.Trouble != "" {
		maxAge = reportTTL
	}
	reports, err := r.ledger.ExchangeReports(ctx, me.ID, string(text), maxAge)
	if err != nil {
		return // the next report carries the same state
	}
	if maxAge == 0 {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.others = parseMembers(reports)
}

func (r *reporter) reportSoon() { job.Signal(r.changed) }

// update modifies this worker's state and triggers a report.
func (r *reporter) update(change func(me *Member)) {
	r.mu.Lock()
	defer r.mu.Unlock()
	change(&r.me)
	r.reportSoon()
}

// setEpoch records the start of an epoch, or its end if epoch is 0.
func (r *reporter) setEpoch(epoch int64) {
	r.update(func(me *Member) {
		me.Epoch = epoch
		me.Backlogs = nil
		me.Follow = nil
		r.scanDue = make(map[string]time.Time)
		if epoch != 0 { // scans from an earlier epoch don't count
			me.Scans = nil
			me.ScanRequest = 0
			me.CheckRequest = 1 // 0 would mean an older release, which doesn't answer check requests
			for _, name := range r.scanned {
				r.scanDue[name] = time.Now()
			}
		}
	})
}

// RecordScanRequest records the latest scan request that has been completed.
func (r *reporter) RecordScanRequest(answered int64) {
	r.update(func(me *Member) { me.ScanRequest = answered })
}

// RecordCheckRequest records the latest scan request after which Redis was compared with the database.
func (r *reporter) RecordCheckRequest(request int64) {
	r.update(func(me *Member) { me.CheckRequest = request })
}

// RecordFollow records the state of change capture.
func (r *reporter) RecordFollow(state scan.FollowState) {
	r.update(func(me *Member) { me.Follow = (*FollowState)(&state) })
}

// RecordScan records the result of a scan. If it has succeeded, the next one is due at next.
func (r *reporter) RecordScan(found scan.Result, err error, next time.Time) {
	result := ScanResult(found)
	result.Trouble, result.TroubleSource = describeTrouble(err)
	r.update(func(me *Member) {
		me.Scans = append(scansExcept(me.Scans, result.Table), result)
		if result.Trouble == "" {
			r.scanDue[result.Table] = next
		}
	})
}

// MoveScanDue reschedules a mapping's next scan.
func (r *reporter) MoveScanDue(name string, next time.Time) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.scanDue[name] = next
}

// RecordBacklog records a take mapping's backlog. Its scan isn't reported as overdue meanwhile, because the backlog
// already shows the delay.
func (r *reporter) RecordBacklog(backlog scan.Backlog) {
	r.mu.Lock()
	defer r.mu.Unlock()
	// Edit a copy, because sendReport may still be reading the original.
	others := slices.DeleteFunc(slices.Clone(r.me.Backlogs), func(b Backlog) bool { return b.Table == backlog.Table })
	r.me.Backlogs = append(others, Backlog(backlog))
	slices.SortFunc(r.me.Backlogs, func(a, b Backlog) int { return cmp.Compare(a.Table, b.Table) })
	if backlog.Entries > 0 {
		r.scanDue[backlog.Table] = time.Now()
	}
}

// BacklogOf returns the backlog that was last recorded for a mapping in this epoch.
func (r *reporter) BacklogOf(name string) scan.Backlog {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, backlog := range r.me.Backlogs {
		if backlog.Table == name {
			return scan.Backlog(backlog)
		}
	}
	return scan.Backlog{}
}

// RecordBatch adds the counts of a batch.
func (r *reporter) RecordBatch(stats worker.Stats) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.me.Total.Add(Stats(stats))
}

// RecordPass records the outcome of a pass.
func (r *reporter) RecordPass(err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.me.setTrouble(nil)
	r.redisRefused = false
	if err == nil {
		r.me.LastPass = time.Now().UTC().Truncate(time.Millisecond)
		return
	}
	if errors.Is(err, ErrPaused) || errors.Is(err, worker.ErrLoadClaimed) {
		return // the status already shows a pause or a running load
	}
	fenced := errors.Is(err, sqlfence.ErrFenced)
	if errors.Is(err, context.Canceled) && !fenced {
		return // the epoch ended normally
	}
	r.me.setTrouble(err)
	r.redisRefused = source.IsRefusal(err)
	if fenced {
		r.me.Refused++
	}
}

// recordCheck records the result of a readiness check.
func (r *reporter) recordCheck(err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.me.Ready = err == nil
	if r.me.Epoch != 0 {
		return // the active worker reports the errors of its passes instead
	}
	switch {
	case err != nil:
		r.me.setTrouble(err)
		r.redisRefused = false
	case !r.redisRefused: // a refusal by Redis is reported until a pass succeeds
		r.me.setTrouble(nil)
	}
}

// StandbyIsReady reports whether a standby is ready to take over.
func (r *reporter) StandbyIsReady() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.ContainsFunc(r.others, func(m Member) bool { return m.ID != r.me.ID && m.Ready && m.Epoch == 0 && m.Age < MemberTimeout })
}

// ForgetScan discards a mapping's last scan result, so that the status shows only that a scan is due.
func (r *reporter) ForgetScan(name string) {
	r.update(func(me *Member) {
		me.Scans = scansExcept(me.Scans, name)
	})
}

// scansExcept returns a copy of scans without the result of the named mapping. sendReport may still be reading the original.
func scansExcept(scans []ScanResult, name string) []ScanResult {
	return slices.DeleteFunc(slices.Clone(scans), func(s ScanResult) bool { return s.Table == name })
}
