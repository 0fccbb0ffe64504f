package worker

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/batch"
	"github.com/lockkeeper/lockkeeper/flush/internal/job"
	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
)

const (
	// MinPausedDelay is the delay before the first retry of a mapping whose table isn't writable. It doubles with each
	// retry, up to maxPausedDelay.
	MinPausedDelay = 5 * time.Second
	maxPausedDelay = time.Minute

	// ParkAllowance is how many of a mapping's keys a pass may always park, whatever fraction of its keys that is.
	ParkAllowance = 20

	// wholeJob takes the place of a mapping's name in a pause that applies to the whole job.
	wholeJob = ""
)

// An autoPauser pauses a mapping if its table isn't writable or too many of its keys are parked. Both suggest that the
// mapping is wrong, rather than individual values.
//
// A mapping is proven once its written rows outnumber its parked ones by more than ParkAllowance. From then on, parked
// keys don't pause it.
type autoPauser struct {
	job       *job.Job
	maxParked float64 // the largest fraction of a mapping's keys that a pass may park
	label     string  // identifies this worker in the pauses that it sets

	// All maps are keyed by mapping name.
	paused     map[string]bool          // all paused mappings, including those that an operator has paused
	tallies    map[string]*tally        // for the current pass
	retryAt    map[string]time.Time     // when to resume a paused mapping
	delays     map[string]time.Duration // the length of its latest pause
	proven     map[string]bool
	netWritten map[string]int // written rows minus parked ones, until the mapping is proven
}

func newAutoPauser(j *job.Job, maxParked float64, label string) *autoPauser {
	return &autoPauser{
		job:        j,
		maxParked:  maxParked,
		label:      label,
		paused:     make(map[string]bool),
		tallies:    make(map[string]*tally),
		retryAt:    make(map[string]time.Time),
		delays:     make(map[string]time.Duration),
		proven:     make(map[string]bool),
		netWritten: make(map[string]int),
	}
}

// beginPass reloads the pauses from c, and resumes the mappings that are due for a retry. Those still count as paused
// until the next pass.
func (ap *autoPauser) beginPass(ctx context.Context, c ledger.Control) (resumed bool, err error) {
	clear(ap.paused)
	ap.notePauses(c)
	for _, pause := range sortedPauses(c) {
		if !pause.Retries { // this pause doesn't end on a timer
			continue
		}
		retryAt, scheduled := ap.retryAt[pause.Table]
		if !scheduled { // the mapping was paused in an earlier epoch
			ap.scheduleRetry(pause.Table)
			continue
		}
		if !time.Now().After(retryAt) {
			continue
		}
		delete(ap.retryAt, pause.Table)
		ap.job.Log.Info("trying a paused mapping again", "table", pause.Table)
		if err := ap.job.Ledger.EndAutoPause(ctx, c, pause.Table); err != nil {
			return false, err
		}
		resumed = true
	}
	return resumed, nil
}

// notePauses adds the mappings that are paused according to the control hash.
func (ap *autoPauser) notePauses(c ledger.Control) {
	for mapping := range c.Pauses() {
		if mapping != wholeJob {
			ap.paused[mapping] = true
		}
	}
}

// beginBatch updates the pauses before a batch is written. It adopts those in the control hash, pauses the mappings
// named in faults, and applies the limit on parked keys. faults holds the errors that the consumer found in take
// mappings while it filled the batch.
func (ap *autoPauser) beginBatch(ctx context.Context, b *batch.Batch, faults map[string]error) error {
	ap.notePauses(b.Control)
	for _, r := range ap.job.Routes {
		if b.Control.IsProved(r.Name, r.Hash) { // a worker has recorded the mapping as proven with these same settings
			ap.proven[r.Name] = true
		}
	}
	for _, name := range slices.Sorted(maps.Keys(faults)) {
		if err := ap.pauseMapping(ctx, name, faults[name].Error(), resumeAutomatically); err != nil {
			return err
		}
	}

	return ap.limitInvalidValues(ctx, b)
}

// Values for the retries parameter of pauseMapping.
const (
	resumeAutomatically = true  // the worker resumes the mapping after a delay
	resumeManually      = false // an operator has to resume or edit the mapping
)

// pauseMapping pauses a mapping and stores the pause in Redis. retries is resumeAutomatically or resumeManually.
func (ap *autoPauser) pauseMapping(ctx context.Context, mapping, reason string, retries bool) error {
	ap.paused[mapping] = true
	if retries {
		ap.scheduleRetry(mapping)
	}
	ap.job.Log.Error("mapping paused; its changes are kept", "table", mapping, "reason", reason, "retries", retries)
	return ap.job.Pause(ctx, ledger.Pause{Table: mapping, Reason: reason, By: ap.label, Auto: true, Retries: retries})
}

// scheduleRetry sets the time at which a paused mapping is resumed, with exponential backoff.
func (ap *autoPauser) scheduleRetry(mapping string) {
	delay := min(max(MinPausedDelay, 2*ap.delays[mapping]), maxPausedDelay)
	ap.delays[mapping] = delay
	ap.retryAt[mapping] = time.Now().Add(delay)
}

// sortedPauses returns the pauses in c, sorted by mapping. It sets each Table field to the mapping's name or to
// wholeJob.
func sortedPauses(c ledger.Control) []ledger.Pause {
	byName := c.Pauses()
	var pauses []ledger.Pause
	for _, name := range slices.Sorted(maps.Keys(byName)) {
		pause := byName[name]
		pause.Table = name
		pauses = append(pauses, pause)
	}
	return pauses
}
