package meaning

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/dialect"
	"github.com/lockkeeper/lockkeeper/flush/internal/job"
	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
	"github.com/lockkeeper/lockkeeper/flush/internal/take"
	"github.com/lockkeeper/lockkeeper/internal/script"
)

// This file detects jobs that share Redis keys, for example when one consumes what another mirrors, or when a job was
// renamed. Throughout, now is a meaning of this job, and theirs is a meaning of another job.

// A registry is one job's view of a Redis hash in which all jobs with the same key prefix publish their current
// meanings.
type registry struct {
	job     *job.Job
	openJob func(name string) *job.Job
	jobs    map[string]*job.Job // caches the results of openJob

	texts  map[string]string // each job's entry as JSON, by job name; nil before the first successful read
	others []otherJob        // the jobs that share Redis keys with this one
}

// An entry is what a job has registered.
type entry struct {
	Database string    `json:"database"` // the identity of the job's SQL database
	Meanings []Meaning `json:"meanings"`
}

func (e entry) encode() string {
	if len(e.Meanings) == 0 {
		return ""
	}
	text, _ := json.Marshal(e) // texts can always be encoded
	return string(text)
}

// An otherJob is the entry of another job, with its state.
type otherJob struct {
	entry
	name           string
	epoch          int64
	isRunning      bool
	hasLeftEntries bool // it has taken entries that are not written, or are parked
	hasOurDatabase bool
	isHalted       bool // Redis has lost its data, or was rolled back
	isRemoved      bool // an operator has deleted its keys
}

// read finds the other jobs. Only the first read has to succeed, because the hash may be on a primary that the job does
// not need otherwise.
func (reg *registry) read(ctx context.Context, c ledger.Control) error {
	texts, readErr := reg.job.Ledger.ReadRegistry(ctx)
	others, inspectErr := reg.inspectOthers(ctx, c, texts)
	if err := errors.Join(readErr, inspectErr); err != nil {
		return reg.handleReadError(err)
	}
	reg.texts = texts
	reg.others = others
	return nil
}

// handleReadError returns nil if the job can continue without a fresh view of the registry.
func (reg *registry) handleReadError(err error) error {
	if script.Denied(err.Error()) {
		reg.job.WarnOnce("", "the job can't notice it if another one has the same keys: give the user of Redis the right to all keys of Lockkeeper", "error", err)
		return nil
	}
	if reg.texts == nil {
		return err
	}
	return nil
}

// inspectOthers reads the state of each registered job that shares keys with this one.
func (reg *registry) inspectOthers(ctx context.Context, c ledger.Control, texts map[string]string) ([]otherJob, error) {
	var others []otherJob
	var errs []error
	for _, name := range slices.Sorted(maps.Keys(texts)) {
		if name == reg.job.Name {
			continue
		}
		other := otherJob{name: name}
		if err := json.Unmarshal([]byte(texts[name]), &other.entry); err != nil {
			continue
		}
		if !reg.sharesKeysWith(other.entry) {
			continue
		}
		other.hasOurDatabase = c.Database() == "" || c.Database() == other.Database
		errs = append(errs, reg.inspect(ctx, &other))
		others = append(others, other)
	}
	return others, errors.Join(errs...)
}

func (reg *registry) sharesKeysWith(e entry) bool {
	return slices.ContainsFunc(reg.job.Routes, func(r *route.Route) bool {
		now := Of(r)
		return slices.ContainsFunc(e.Meanings, now.sharesKeysWith) || slices.ContainsFunc(e.Meanings, now.sharesSetWith)
	})
}

func (m *Meaning) sharesKeysWith(other Meaning) bool { return m.findSharedKey(&other) != "" }

// sharesSetWith reports whether both mappings use the same set of changed keys.
func (m *Meaning) sharesSetWith(other Meaning) bool {
	return m.Changed != "" && m.Changed == other.Changed
}

// conflictsWith reports whether one mapping would remove what the other needs: the members of a set of changed keys, or
// the data of a key that at least one of them takes.
func (m *Meaning) conflictsWith(other Meaning) bool {
	if m.sharesSetWith(other) {
		return true
	}
	if !m.IsTaken && !other.IsTaken {
		return false
	}
	return m.withoutUnopened().findSharedKey(other.withoutUnopened()) != ""
}

func (reg *registry) open(name string) *job.Job {
	if reg.jobs[name] == nil {
		reg.jobs[name] = reg.openJob(name)
	}
	return reg.jobs[name]
}

// isRemoved reports whether an operator has deleted the keys of a job.
func isRemoved(s *ledger.Status) bool {
	return s.Epoch == 0 && s.Control.Database() == "" && len(s.Reports) == 0
}

// Makers describes the mappings that insert rows into a table. A worker asks before it drops a row whose parent is
// missing in that table, because they may still write the parent.
type Makers struct {
	AreBehind bool          // at least one of them is stopped, paused, halted or lagging
	ParkedBy  string        // describes a job or mapping that may have parked the parent row; "" if there is none
	ScanDelay time.Duration // the longest scan delay among them
}

// describeMakers summarizes the state of the other jobs that insert rows into the given table of this job's database.
func (reg *registry) describeMakers(ctx context.Context, c ledger.Control, table string) (all Makers) {
	const late = 5 * time.Second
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
		makers := slices.DeleteFunc(other.Meanings, func(m Meaning) bool { return !m.mayInsertInto(table) })
		if len(makers) == 0 {
			continue
		}
		s, err := reg.open(name).Ledger.ReadStatus(ctx)
		if err != nil {
			all.AreBehind = true // its state is unknown, but its scan delay still applies
		} else if isRemoved(&s) {
			continue
		}
		isPaused := s.Control.IsPaused() || slices.ContainsFunc(makers, func(m Meaning) bool { return s.Control.IsTablePaused(m.Mapping) })
		isHalted := s.Control.IsHalted() || s.Control.RestoredAt() > 0
		isLate := max(s.Dirty.Oldest, s.Waiting.Oldest) > late
		if !s.HasActiveWorker() || isPaused || isHalted || isLate {
			all.AreBehind = true
		}
		if s.Parked > 0 {
			all.ParkedBy = "the job " + name
		}
		for _, m := range makers {
			all.ScanDelay = max(all.ScanDelay, m.ScanDelay)
		}
	}
	return all
}

// mayInsertInto reports whether the mapping may insert rows into table, which can be dialect.UnknownTable.
func (m *Meaning) mayInsertInto(table string) bool {
	if m.OnlyUpdates {
		return false
	}
	own := dialect.Table{Name: m.Table}
	return table == dialect.UnknownTable || own.HasName(table)
}

// findErasing looks for another job that has been consuming the Redis keys of a new mapping. It returns that job's
// erasing fields, so that the new mapping can be checked as an edit of the old one.
func (reg *registry) findErasing(now *Meaning) (erasing []string, isInherited bool) {
	for _, other := range reg.others {
		for _, theirs := range other.Meanings {
			if other.hasOurDatabase && theirs.IsTaken && now.hasSamePatterns(&theirs) && now.sharesKeysWith(theirs) {
				return theirs.erasingBefore(now), true
			}
		}
	}
	return nil, false
}

// inspect fills in the state of another job.
func (reg *registry) inspect(ctx context.Context, other *otherJob) error {
	j := reg.open(other.name)
	status, err := j.Ledger.ReadStatus(ctx)
	if err != nil {
		return err
	}
	other.epoch = status.Epoch
	other.isRunning = status.HasActiveWorker()
	other.isHalted = status.Control.IsHalted()
	other.isRemoved = isRemoved(&status)
	if other.isRunning {
		return nil
	}
	other.hasLeftEntries, err = take.HasEntries(ctx, j, status.Control)
	return err
}

// hasRetired reports whether the job is stopped and has no staged or parked entries.
func (o *otherJob) hasRetired() bool { return !o.isRunning && !o.hasLeftEntries }

// yields reports whether this job may take over the other job's Redis keys without asking an operator. If both use the
// same database, the meanings must be compatible even if the other job was removed, because its rows remain.
func (o *otherJob) yields(now, theirs *Meaning) bool {
	if !o.hasRetired() {
		return false
	}
	if slices.Contains(now.Accepts, o.name) {
		return true
	}
	if o.hasOurDatabase {
		return now.agreesWith(theirs)
	}
	return o.isRemoved
}

// isReplacedBy reports whether this job's meaning supersedes the other job's, which can then be unregistered.
func (o *otherJob) isReplacedBy(now, theirs *Meaning) bool {
	if now.conflictsWith(*theirs) {
		return o.yields(now, theirs)
	}
	return o.hasRetired() && o.hasOurDatabase && !o.isHalted && now.copiesAllOf(theirs)
}

// findConflicts returns the other jobs that conflict with a meaning, and the reasons.
func (reg *registry) findConflicts(now *Meaning) (names, reasons []string) {
	for _, other := range reg.others {
		i := slices.IndexFunc(other.Meanings, func(theirs Meaning) bool { return now.conflictsWith(theirs) && !other.yields(now, &theirs) })
		if i >= 0 && !slices.Contains(now.Accepts, other.name) {
			names = append(names, other.name)
			reasons = append(reasons, now.describeConflict(other.name, &other.Meanings[i]))
		}
	}
	return names, reasons
}

// findHalted returns a reason for each halted job that shares keys with a new mapping, so that renaming a job doesn't bypass
// its halt. The text is hashed into Pause.Change, so it must not change.
func (reg *registry) findHalted(now *Meaning) (reasons []string) {
	for _, other := range reg.others {
		if other.isHalted && other.hasOurDatabase && slices.ContainsFunc(other.Meanings, now.sharesKeysWith) {
			reasons = append(reasons, fmt.Sprintf("the job %s has the keys %s too, and is halted because Redis has lost data, so they may be "+
				"older than their rows; run flush load or flush resume --accept-empty for that job, and this one goes on", other.name, now.Keys))
		}
	}
	return reasons
}

// findStranded returns the stopped jobs that still have staged or parked entries, among those with which an operator
// has accepted a conflict.
func (reg *registry) findStranded(now *Meaning) (names []string) {
	for _, other := range reg.others {
		if slices.Contains(now.Accepts, other.name) && other.hasLeftEntries {
			names = append(names, other.name)
		}
	}
	return names
}

// findPaused returns this job's registered meanings for Redis keys whose mapping is now paused. They must stay
// registered, because the job may still hold entries that it consumed from those keys.
func (reg *registry) findPaused(active []Meaning) []Meaning {
	var own entry
	_ = json.Unmarshal([]byte(reg.texts[reg.job.Name]), &own) // an unreadable entry counts as none
	return slices.DeleteFunc(own.Meanings, func(m Meaning) bool {
		isMapped := slices.ContainsFunc(reg.job.Routes, func(r *route.Route) bool { return m.sharesKeysWith(Of(r)) })
		return !isMapped || slices.ContainsFunc(active, m.sharesKeysWith)
	})
}

// write registers this job's active meanings, and unregisters the meanings of retired jobs that they supersede.
func (reg *registry) write(ctx context.Context, c ledger.Control, active []Meaning) {
	if reg.texts == nil { // the registry could never be read
		return
	}
	own := entry{Database: c.Database(), Meanings: slices.Concat(active, reg.findPaused(active))}
	err := reg.job.Ledger.Register(ctx, reg.job.Name, reg.texts[reg.job.Name], own.encode())
	for _, other := range reg.others {
		other.Meanings = slices.DeleteFunc(slices.Clone(other.Meanings), func(theirs Meaning) bool {
			return slices.ContainsFunc(active, func(now Meaning) bool { return other.isReplacedBy(&now, &theirs) })
		})
		if other.hasRetired() {
			err = errors.Join(err, reg.retire(ctx, &other))
		}
	}
	if err != nil {
		reg.job.WarnOnce("", "the job could not tell other jobs which keys it has; it tries again", "error", err)
	}
}

// retire registers the remaining meanings of a retired job. If none remain, it records this job as the successor, so
// that monitoring doesn't report the retired job's workers as missing.
func (reg *registry) retire(ctx context.Context, other *otherJob) error {
	if len(other.Meanings) == 0 && other.hasOurDatabase && !other.isRemoved {
		if err := reg.jobs[other.name].Ledger.RecordSuccessor(ctx, reg.job.Name, other.epoch); err != nil {
			return err
		}
	}
	return reg.job.Ledger.Register(ctx, other.name, reg.texts[other.name], other.encode())
}
