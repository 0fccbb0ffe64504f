package configguard

import (
	"context"
	"encoding/json"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/job"
	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
	"github.com/lockkeeper/lockkeeper/flush/internal/take"
	"github.com/lockkeeper/lockkeeper/internal/redis/script"
)

// This file detects jobs that share Redis keys, for example when one consumes what another mirrors, or when a
// job was renamed. Each review uses the registry in three steps:
//
//  1. read loads the meanings and the state of the jobs that share Redis keys with this one.
//  2. findConflicts and describeHaltedJobs (conflicts.go) give the reasons to pause a mapping.
//  3. write publishes the meanings of the mappings that may run, and unregisters the ones that they supersede.

// A registry is one job's view of a Redis hash in which all jobs with the same key prefix publish their current
// meanings.
type registry struct {
	job     *job.Job
	openJob func(name string) *job.Job
	jobs    map[string]*job.Job // caches the results of openJob

	encoded map[string]string // each job's registration as JSON, by job name
	others  []otherJob        // the jobs that share Redis keys with this one

	latest       map[string]string // like encoded, but RefreshParentJobs also updates it between reviews
	refreshAfter time.Time
	refreshErr   error // the result of the last refresh
}

// wasRead reports whether any read of the registry has succeeded.
func (reg *registry) wasRead() bool { return reg.encoded != nil }

// A registration is what one job publishes in the registry.
type registration struct {
	Database string    `json:"database"` // the identity of the job's SQL database
	Meanings []Meaning `json:"meanings"`

	// Former describes the data that the job has stopped reading (moves.go). Releases up to 0.9 don't store it.
	Former []Meaning `json:"former,omitempty"`
}

// encode returns the registration as JSON. Without meanings it returns "", which unregisters the job.
func (r registration) encode() string {
	if len(r.Meanings) == 0 && len(r.Former) == 0 {
		return ""
	}
	text, _ := json.Marshal(r) // a registration has no field that can fail to encode
	return string(text)
}

func decodeRegistration(text string) (r registration, ok bool) {
	err := json.Unmarshal([]byte(text), &r)
	return r, err == nil
}

// own returns this job's registration as it was last read.
func (reg *registry) own() registration {
	own, _ := decodeRegistration(reg.encoded[reg.job.Name]) // an unreadable registration counts as none
	return own
}

// An otherJob is the registration of another job, with its state.
type otherJob struct {
	registration
	name                string
	control             ledger.Control
	epoch               int64
	isRunning           bool
	hasUnwrittenEntries bool // it is stopped, and has consumed data that is still staged or parked
	hasOurDatabase      bool // also true while this job has no recorded database
	isHalted            bool // Redis has lost its data, or was rolled back
	isRemoved           bool // an operator has deleted the job's own state from Redis

	abandoned []Meaning // the parts of Former that no job with our database reads
}

// hasRetired reports whether the job is stopped and has no staged or parked entries.
func (o *otherJob) hasRetired() bool { return !o.isRunning && !o.hasUnwrittenEntries }

// read finds the other jobs. Only the first read has to succeed, because the hash may be on a primary that
// the job does not need otherwise. If a later read fails, the previous result stays in use. A permission error is only
// a warning, even on the first read.
func (reg *registry) read(ctx context.Context, c ledger.Control) error {
	texts, err := reg.job.Ledger.ReadRegistry(ctx)
	others := reg.findOverlappingJobs(c, texts)
	for i := range others {
		err = errors.Join(err, reg.loadState(ctx, &others[i]))
	}
	if err != nil {
		return reg.handleReadError(err)
	}
	reg.encoded = texts
	reg.latest = texts
	reg.others = others
	reg.findAbandoned()
	return nil
}

// handleReadError returns nil if the job can continue without a fresh view of the registry.
func (reg *registry) handleReadError(err error) error {
	if script.Denied(err.Error()) {
		reg.job.WarnOnce("", "can't detect other jobs that read the same keys: "+
			"grant the Redis user access to all Lockkeeper keys", "error", err)
		return nil
	}
	if !reg.wasRead() {
		return err
	}
	return nil
}

// findOverlappingJobs returns the other jobs that share Redis keys with this one, still without their state. It
// ignores unreadable registrations.
func (reg *registry) findOverlappingJobs(c ledger.Control, texts map[string]string) []otherJob {
	var others []otherJob
	for _, name := range slices.Sorted(maps.Keys(texts)) {
		if name == reg.job.Name {
			continue
		}
		theirs, ok := decodeRegistration(texts[name])
		if !ok {
			continue
		}
		hasOurDatabase := c.Database() == "" || c.Database() == theirs.Database
		isRelevant := reg.overlaps(theirs.Meanings) || hasOurDatabase && reg.overlaps(theirs.Former)
		if !isRelevant {
			continue
		}
		others = append(others, otherJob{
			registration:   theirs,
			name:           name,
			hasOurDatabase: hasOurDatabase,
		})
	}
	return others
}

// overlaps reports whether this job shares Redis keys or a set of changed keys with another job's meanings.
func (reg *registry) overlaps(meanings []Meaning) bool {
	for _, r := range reg.job.Routes {
		ours := Of(r)
		for _, theirs := range meanings {
			if ours.sharesKeysWith(theirs) || ours.sharesSetWith(theirs) {
				return true
			}
		}
	}
	return false
}

// loadState fills in the state of another job.
func (reg *registry) loadState(ctx context.Context, other *otherJob) error {
	j := reg.open(other.name)
	status, err := j.Ledger.ReadStatus(ctx)
	if err != nil {
		return err
	}
	other.control = status.Control
	other.epoch = status.Epoch
	// A newly elected worker registers its job before it reports itself as active, so a ready standby counts too.
	other.isRunning = status.HasActiveWorker() || status.HasReadyWorker()
	other.isHalted = status.Control.IsHalted()
	other.isRemoved = isJobRemoved(&status)
	if other.isRunning {
		return nil
	}
	other.hasUnwrittenEntries, err = take.HasEntries(ctx, j, status.Control)
	return err
}

func (reg *registry) open(name string) *job.Job {
	if reg.jobs[name] == nil {
		reg.jobs[name] = reg.openJob(name)
	}
	return reg.jobs[name]
}

// isJobRemoved reports whether an operator has deleted a job's own state from Redis. A registered job has run
// before, so it would otherwise have an epoch, a database or worker reports.
func isJobRemoved(s *ledger.Status) bool {
	return s.Epoch == 0 && s.Control.Database() == "" && len(s.Reports) == 0
}

// write registers this job's active meanings, and unregisters those of other jobs that they supersede.
func (reg *registry) write(ctx context.Context, c ledger.Control, active, paused []Meaning) {
	if !reg.wasRead() {
		return
	}

	own := registration{
		Database: c.Database(),
		Meanings: slices.Concat(active, paused),
	}
	own.Former = reg.findFormer(own.Meanings)
	err := reg.register(ctx, reg.job.Name, own)
	for _, other := range reg.others {
		if other.hasRetired() || len(other.Former) > 0 {
			err = errors.Join(err, reg.takeOverFrom(ctx, &other, active))
		}
	}
	if err != nil {
		reg.job.WarnOnce("", "failed to register the job's key patterns; will retry", "error", err)
	}
}

// findPaused returns this job's registered meanings for Redis keys whose mapping is now paused. They must stay
// registered, because the job may still hold entries that it consumed from those keys.
func (reg *registry) findPaused(active []Meaning) []Meaning {
	return lists.Filter(reg.own().Meanings, func(m Meaning) bool {
		isActive := slices.ContainsFunc(active, m.sharesKeysWith)
		return !isActive && reg.isStillMapped(&m)
	})
}

// isStillMapped reports whether the job's config has a mapping for the Redis keys of m.
func (reg *registry) isStillMapped(m *Meaning) bool {
	return slices.ContainsFunc(reg.job.Routes, func(r *route.Route) bool { return m.sharesKeysWith(Of(r)) })
}

// takeOverFrom unregisters the meanings of another job that this job's active meanings supersede. Unless that job has
// retired, they supersede only its former meanings.
func (reg *registry) takeOverFrom(ctx context.Context, other *otherJob, active []Meaning) error {
	remaining := registration{Database: other.Database, Former: other.Former}
	if other.hasOurDatabase {
		remaining.Former = unreadBy(other.Former, active)
	}
	for _, theirs := range other.Meanings {
		replacesIt := func(ours Meaning) bool { return other.isReplacedBy(&ours, &theirs) }
		if !slices.ContainsFunc(active, replacesIt) {
			remaining.Meanings = append(remaining.Meanings, theirs)
		}
	}

	// Recording a successor keeps monitoring from reporting the retired job's workers as missing.
	isFullyReplaced := len(other.Meanings) > 0 && len(remaining.Meanings) == 0 && other.hasOurDatabase
	if isFullyReplaced && !other.isRemoved {
		if err := reg.jobs[other.name].Ledger.RecordSuccessor(ctx, reg.job.Name, other.epoch); err != nil {
			return err
		}
	}
	return reg.register(ctx, other.name, remaining)
}

// register replaces the registration that was last read for the named job.
func (reg *registry) register(ctx context.Context, jobName string, updated registration) error {
	return reg.job.Ledger.Register(ctx, jobName, reg.encoded[jobName], updated.encode())
}
