package meaning

import (
	"context"
	"encoding/json"
	"errors"
	"maps"
	"slices"

	"github.com/lockkeeper/lockkeeper/flush/internal/job"
	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
	"github.com/lockkeeper/lockkeeper/flush/internal/take"
	"github.com/lockkeeper/lockkeeper/internal/script"
)

// This file detects jobs that share Redis keys, for example when one consumes what another mirrors, or when a job was
// renamed. Each review uses the registry in three steps:
//
//  1. read loads the meanings and the state of the jobs that share Redis keys with this one.
//  2. findConflicts and findHalted give the reasons to pause a mapping.
//  3. write publishes the meanings of the mappings that may run, and unregisters the ones that they supersede.

// A registry is one job's view of a Redis hash in which all jobs with the same key prefix publish their current
// meanings.
type registry struct {
	job     *job.Job
	openJob func(name string) *job.Job
	jobs    map[string]*job.Job // caches the results of openJob

	texts  map[string]string // each job's entry as JSON, by job name; nil before the first successful read
	others []otherJob        // the jobs that share Redis keys with this one
}

// wasRead reports whether any read of the registry has succeeded.
func (reg *registry) wasRead() bool { return reg.texts != nil }

// An entry is what a job has registered.
type entry struct {
	Database string    `json:"database"` // the identity of the job's SQL database
	Meanings []Meaning `json:"meanings"`
}

// encode returns the entry as JSON. Without meanings it returns "", which unregisters the job.
func (e entry) encode() string {
	if len(e.Meanings) == 0 {
		return ""
	}
	text, _ := json.Marshal(e) // an entry has no field that can fail to encode
	return string(text)
}

// An otherJob is the entry of another job, with its state.
type otherJob struct {
	entry
	name                string
	epoch               int64
	isRunning           bool
	hasUnwrittenEntries bool // it is stopped, and has consumed data that is still staged or parked
	hasOurDatabase      bool // also true while this job has no recorded database
	isHalted            bool // Redis has lost its data, or was rolled back
	isRemoved           bool // an operator has deleted the job's own state from Redis
}

// read finds the other jobs. Only the first read has to succeed, because the hash may be on a primary that the job does
// not need otherwise.
func (reg *registry) read(ctx context.Context, c ledger.Control) error {
	texts, readErr := reg.job.Ledger.ReadRegistry(ctx)
	others, inspectErr := reg.inspectOthers(ctx, c, texts) // discarded below if either step failed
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
	if !reg.wasRead() {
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
			continue // an unreadable entry counts as none
		}
		if !reg.sharesKeysWith(other.entry) {
			continue
		}
		other.hasOurDatabase = c.Database() == "" || c.Database() == other.Database
		errs = append(errs, reg.loadState(ctx, &other))
		others = append(others, other)
	}
	return others, errors.Join(errs...)
}

func (reg *registry) sharesKeysWith(e entry) bool {
	return slices.ContainsFunc(reg.job.Routes, func(r *route.Route) bool {
		ours := Of(r)
		return slices.ContainsFunc(e.Meanings, ours.sharesKeysWith) || slices.ContainsFunc(e.Meanings, ours.sharesSetWith)
	})
}

func (reg *registry) open(name string) *job.Job {
	if reg.jobs[name] == nil {
		reg.jobs[name] = reg.openJob(name)
	}
	return reg.jobs[name]
}

// isRemoved reports whether an operator has deleted a job's own state from Redis. A registered job has run before, so
// it would otherwise have an epoch, a database or worker reports.
func isRemoved(s *ledger.Status) bool {
	return s.Epoch == 0 && s.Control.Database() == "" && len(s.Reports) == 0
}

// loadState fills in the state of another job.
func (reg *registry) loadState(ctx context.Context, other *otherJob) error {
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
	other.hasUnwrittenEntries, err = take.HasEntries(ctx, j, status.Control)
	return err
}

// hasRetired reports whether the job is stopped and has no staged or parked entries.
func (o *otherJob) hasRetired() bool { return !o.isRunning && !o.hasUnwrittenEntries }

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
	if !reg.wasRead() {
		return
	}
	own := entry{Database: c.Database(), Meanings: slices.Concat(active, reg.findPaused(active))}
	err := reg.job.Ledger.Register(ctx, reg.job.Name, reg.texts[reg.job.Name], own.encode())
	for _, other := range reg.others {
		other.Meanings = slices.DeleteFunc(slices.Clone(other.Meanings), func(theirs Meaning) bool {
			return slices.ContainsFunc(active, func(ours Meaning) bool { return other.isReplacedBy(&ours, &theirs) })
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
	isFullyReplaced := len(other.Meanings) == 0 && other.hasOurDatabase
	if isFullyReplaced && !other.isRemoved {
		if err := reg.jobs[other.name].Ledger.RecordSuccessor(ctx, reg.job.Name, other.epoch); err != nil {
			return err
		}
	}
	return reg.job.Ledger.Register(ctx, other.name, reg.texts[other.name], other.encode())
}
