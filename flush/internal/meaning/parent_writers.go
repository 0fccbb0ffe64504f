package meaning

import (
	"context"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/dialect"
	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
)

// ParentWriters describes the mappings that insert rows into a table. A worker asks before it drops a row
// whose parent is missing in that table, because they may still write the parent.
type ParentWriters struct {
	AreBehind bool          // at least one of them is stopped, paused, halted or lagging
	ParkedBy  string        // describes a job or mapping that may have parked the parent row; "" if there is none
	ScanDelay time.Duration // the longest scan delay among them
}

// readParentWriters summarizes the state of the other jobs that insert rows into the given table of this
// job's database.
func (reg *registry) readParentWriters(ctx context.Context, c ledger.Control, table string) ParentWriters {
	var all ParentWriters
	for name, text := range reg.encoded {
		if name == reg.job.Name {
			continue
		}
		other, ok := decodeRegistration(text)
		if !ok || other.Database != c.Database() {
			continue
		}
		writers := other.findInserters(table)
		if len(writers) == 0 {
			continue
		}

		status, err := reg.open(name).Ledger.ReadStatus(ctx)
		if err != nil {
			// The job's state is unknown, but the scan delays of its mappings still apply.
			all.AreBehind = true
		} else if isJobRemoved(&status) {
			continue
		}
		all.addJob(name, &status, writers)
	}
	return all
}

// findInserters returns the job's mappings that may insert rows into table.
func (r registration) findInserters(table string) (inserters []Meaning) {
	for _, m := range r.Meanings {
		if m.mayInsertInto(table) {
			inserters = append(inserters, m)
		}
	}
	return inserters
}

// mayInsertInto reports whether the mapping may insert rows into table, which can be dialect.UnknownTable.
func (m *Meaning) mayInsertInto(table string) bool {
	if m.OnlyUpdates {
		return false
	}
	own := dialect.Table{Name: m.Table}
	return table == dialect.UnknownTable || own.HasName(table)
}

// addJob adds the given mappings of one job to the summary.
func (p *ParentWriters) addJob(name string, status *ledger.Status, writers []Meaning) {
	if isJobBehind(status) {
		p.AreBehind = true
	}
	if status.Parked > 0 {
		p.ParkedBy = "the job " + name
	}
	for _, m := range writers {
		if status.Control.IsMappingPaused(m.Mapping) {
			p.AreBehind = true
		}
		p.ScanDelay = max(p.ScanDelay, m.ScanDelay)
	}
}

// isJobBehind reports whether a job is stopped, paused, halted or lagging.
func isJobBehind(s *ledger.Status) bool {
	const maxLag = 5 * time.Second
	isHalted := s.Control.IsHalted() || s.Control.RestoredAt() > 0
	isLagging := max(s.Dirty.Oldest, s.Waiting.Oldest) > maxLag
	return !s.HasActiveWorker() || s.Control.IsPaused() || isHalted || isLagging
}
