package meaning

import (
	"context"
	"encoding/json"
	"slices"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/dialect"
	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
)

// ParentWriters describes the mappings that insert rows into a table. A worker asks before it drops a row whose parent is
// missing in that table, because they may still write the parent.
type ParentWriters struct {
	AreBehind bool          // at least one of them is stopped, paused, halted or lagging
	ParkedBy  string        // describes a job or mapping that may have parked the parent row; "" if there is none
	ScanDelay time.Duration // the longest scan delay among them
}

// readParentWriters summarizes the state of the other jobs that insert rows into the given table of this job's database.
func (reg *registry) readParentWriters(ctx context.Context, c ledger.Control, table string) (all ParentWriters) {
	for name, text := range reg.texts {
		if name == reg.job.Name {
			continue
		}
		var other entry
		if err := json.Unmarshal([]byte(text), &other); err != nil {
			continue
		}
		if other.Database != c.Database() {
			continue
		}
		writers := slices.DeleteFunc(other.Meanings, func(m Meaning) bool { return !m.mayInsertInto(table) })
		if len(writers) == 0 {
			continue
		}
		s, err := reg.open(name).Ledger.ReadStatus(ctx)
		if err != nil {
			all.AreBehind = true // its state is unknown, but its scan delay still applies
		} else if isRemoved(&s) {
			continue
		}
		if isBehind(&s, writers) {
			all.AreBehind = true
		}
		if s.Parked > 0 {
			all.ParkedBy = "the job " + name
		}
		for _, m := range writers {
			all.ScanDelay = max(all.ScanDelay, m.ScanDelay)
		}
	}
	return all
}

// isBehind reports whether any of the given mappings of a job is stopped, paused, halted or lagging.
func isBehind(s *ledger.Status, mappings []Meaning) bool {
	const maxLag = 5 * time.Second
	isPaused := s.Control.IsPaused() || slices.ContainsFunc(mappings, func(m Meaning) bool { return s.Control.IsMappingPaused(m.Mapping) })
	isHalted := s.Control.IsHalted() || s.Control.RestoredAt() > 0
	isLagging := max(s.Dirty.Oldest, s.Waiting.Oldest) > maxLag
	return !s.HasActiveWorker() || isPaused || isHalted || isLagging
}

// mayInsertInto reports whether the mapping may insert rows into table, which can be dialect.UnknownTable.
func (m *Meaning) mayInsertInto(table string) bool {
	if m.OnlyUpdates {
		return false
	}
	own := dialect.Table{Name: m.Table}
	return table == dialect.UnknownTable || own.HasName(table)
}
