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
	// othersEvery says that a process reads the reports of the others with each fourth one of its own. It needs them only after long trouble.
	othersEvery = 4
	// forgottenAfter is the age at which a report is removed.
	forgottenAfter = 6 * MemberTimeout
)

// A reporter tells the other processes of a job about this one, and keeps their last reports.
type reporter struct {
	ledger  *ledger.Ledger
	scanned []string      // the tables of the mappings with a scan
	changed chan struct{} // asks for a report at once

	discards take.Discards

	mu      sync.Mutex
	me      Member
	refused bool                 // Redis refused a request of the last term
	scanDue map[string]time.Time // by table; empty for a standby
	others  []Member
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
			r.sendReport(ctx, sent%othersEvery == 0)
			_ = backoff.Sleep(ctx, reportInterval, r.changed)
		}
	})
	return func() {
		cancel()
		reports.Wait()
		leave, cancel := context.WithTimeout(context.WithoutCancel(ctx), time.Second)
		defer cancel()
		_, _ = r.ledger.ExchangeReports(leave, id, "", forgottenAfter) // if it fails, the others forget this process by its age
	}
}

// sendReport writes the state of this process to Redis, and reads that of the others if asked to or in trouble.
func (r *reporter) sendReport(ctx context.Context, readsOthers bool) {
	r.mu.Lock()
	me := r.me
	me.ScanDelays = make(map[string]time.Duration)
	for _, table := range r.scanned {
		me.ScanDelays[table] = 0
	}
	for table, due := range r.scanDue {
		me.ScanDelays[table] = max(0, time.Since(due))
	}
	r.mu.Unlock()
	me.Discarded = r.discards.Fields()
	text, _ := json.Marshal(me) // it has only texts, integers and valid times
	var maxAge time.Duration
	if readsOthers || me.Trouble != "" {
		maxAge = forgottenAfter
	}
	reports, err := r.ledger.ExchangeReports(ctx, me.ID, string(text), maxAge)
	if err != nil || maxAge == 0 { // the next report has the same news
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.others = parseMembers(reports)
}

func (r *reporter) reportSoon() { job.Signal(r.changed) }

// update changes the state of this process, and reports it at once.
func (r *reporter) update(change func(me *Member)) {
	r.mu.Lock()
	defer r.mu.Unlock()
	change(&r.me)
	r.reportSoon()
}

// setEpoch notes that a term began, or with 0 that it is over.
func (r *reporter) setEpoch(epoch int64) {
	r.update(func(me *Member) {
		me.Epoch, me.Backlogs, me.Follow, r.scanDue = epoch, nil, nil, make(map[string]time.Time)
		if epoch != 0 { // the scans of an earlier term are no evidence for this one
			me.Scans, me.ScanRequest, me.CheckRequest = nil, 0, 1
			for _, table := range r.scanned {
				r.scanDue[table] = time.Now()
			}
		}
	})
}

// RecordScanRequest notes the last request that the scans have answered.
func (r *reporter) RecordScanRequest(answered int64) {
	r.update(func(me *Member) { me.ScanRequest = answered })
}

// RecordCheckRequest records the latest scan request after which Redis was compared with the database.
func (r *reporter) RecordCheckRequest(request int64) {
	r.update(func(me *Member) { me.CheckRequest = request })
}

// RecordFollow notes how the process learns of changes.
func (r *reporter) RecordFollow(state scan.FollowState) {
	r.update(func(me *Member) { me.Follow = (*FollowState)(&state) })
}

// RecordScan notes the result of a scan. If it has succeeded, the next one is due at next.
func (r *reporter) RecordScan(found scan.Result, err error, next time.Time) {
	result := ScanResult(found)
	result.Trouble, result.TroubleSource = describeTrouble(err)
	r.update(func(me *Member) {
		me.Scans = append(slices.DeleteFunc(slices.Clone(me.Scans), func(s ScanResult) bool { return s.Table == result.Table }), result)
		if result.Trouble == "" {
			r.scanDue[result.Table] = next
		}
	})
}

// MoveScanDue notes that the next scan of a mapping is due at another time.
func (r *reporter) MoveScanDue(table string, next time.Time) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.scanDue[table] = next
}

// RecordBacklog notes the progress of a take scan. Its scan is not late meanwhile: the backlog tells of the delay.
func (r *reporter) RecordBacklog(backlog scan.Backlog) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.me.Backlogs = append(slices.DeleteFunc(slices.Clone(r.me.Backlogs), func(b Backlog) bool { return b.Table == backlog.Table }), Backlog(backlog))
	slices.SortFunc(r.me.Backlogs, func(a, b Backlog) int { return cmp.Compare(a.Table, b.Table) })
	if backlog.Entries > 0 {
		r.scanDue[backlog.Table] = time.Now()
	}
}

// BacklogOf returns the last backlog of a mapping in this term.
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

// RecordPass notes the outcome of a pass.
func (r *reporter) RecordPass(err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.me.setTrouble(nil)
	r.refused = false
	switch {
	case err == nil:
		r.me.LastPass = time.Now().UTC().Truncate(time.Millisecond)
	case errors.Is(err, ErrPaused), errors.Is(err, worker.ErrLoadClaimed): // the status shows these already
	case errors.Is(err, context.Canceled) && !errors.Is(err, sqlfence.ErrFenced): // the term is over, and nothing is broken
	default:
		r.me.setTrouble(err)
		r.refused = source.IsRefusal(err)
		if errors.Is(err, sqlfence.ErrFenced) {
			r.me.Refused++
		}
	}
}

// recordCheck notes whether this process could work.
func (r *reporter) recordCheck(err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.me.Ready = err == nil
	switch {
	case r.me.Epoch != 0: // the active process reports the trouble of its passes instead
	case err != nil:
		r.me.setTrouble(err)
		r.refused = false
	case !r.refused: // a refusal by Redis is reported until a pass succeeds
		r.me.setTrouble(nil)
	}
}

// StandbyIsReady reports whether a standby says that it could work.
func (r *reporter) StandbyIsReady() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.ContainsFunc(r.others, func(m Member) bool { return m.ID != r.me.ID && m.Ready && m.Epoch == 0 && m.Age < MemberTimeout })
}

// ForgetScan takes the result of a mapping's last scan back, so that the status shows only that one is due.
func (r *reporter) ForgetScan(table string) {
	r.update(func(me *Member) {
		me.Scans = slices.DeleteFunc(slices.Clone(me.Scans), func(s ScanResult) bool { return s.Table == table })
	})
}
