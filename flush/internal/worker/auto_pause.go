package worker

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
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

// A tally counts the keys of one mapping in a pass.
type tally struct {
	keys   int
	parked int

	unchecked []string  // keys counted in parked that may have been parked before this pass
	since     time.Time // when the pass read the mapping's first key, by the Redis clock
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
		if !pause.Retries {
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

// countBatch counts a batch's keys before it is written, including those parked for invalid values. It also pauses
// the mappings named in faults.
func (ap *autoPauser) countBatch(ctx context.Context, b *batch.Batch, faults map[string]error) error {
	ap.notePauses(b.Control)
	for _, r := range ap.job.Routes {
		if b.Control.IsProved(r.Name, r.Hash) {
			ap.proven[r.Name] = true
		}
	}
	for _, name := range slices.Sorted(maps.Keys(faults)) {
		if err := ap.pauseMapping(ctx, name, faults[name].Error(), resumeAutomatically); err != nil {
			return err
		}
	}

	// Count all keys first, so that the parked ones are compared with the whole batch.
	for r, rows := range batch.ByRoute(b.Rows) {
		ap.countKeys(b.Control, r.Name, len(rows))
	}
	for i := range b.Parks {
		ap.countKeys(b.Control, b.Parks[i].Table, 1)
	}
	for i := range b.Parks {
		p := &b.Parks[i]
		if p.Table == "" { // the key matches no mapping
			continue
		}
		if err := ap.countParked(ctx, p); err != nil {
			return err
		}
	}
	return nil
}

func (ap *autoPauser) countKeys(c ledger.Control, mapping string, n int) {
	if ap.tallies[mapping] == nil {
		ap.tallies[mapping] = &tally{since: c.ReadAt()}
	}
	ap.tallies[mapping].keys += n
}

// countParked counts a parked key, and pauses its mapping if there are too many.
func (ap *autoPauser) countParked(ctx context.Context, p *batch.Parking) error {
	if ap.proven[p.Table] || strings.HasPrefix(p.Reason, reasonParkedParent) {
		return nil
	}
	ap.netWritten[p.Table]--
	t := ap.tallies[p.Table]
	t.parked++
	t.unchecked = append(t.unchecked, p.Name())
	if ap.paused[p.Table] || !ap.exceedsLimit(t) {
		return nil
	}

	if err := ap.discountAlreadyParked(ctx, t); err != nil {
		return err
	}
	if !ap.exceedsLimit(t) {
		return nil
	}
	reason := fmt.Sprintf("%d of %d keys can't be written, such as %s; is the mapping right?", t.parked, t.keys, p.Describe())
	return ap.pauseMapping(ctx, p.Table, reason, resumeManually)
}

func (ap *autoPauser) exceedsLimit(t *tally) bool {
	return t.parked > ParkAllowance && float64(t.parked) > ap.maxParked*float64(t.keys)
}

// discountAlreadyParked subtracts the keys that were parked before this pass, which say nothing about the mapping.
func (ap *autoPauser) discountAlreadyParked(ctx context.Context, t *tally) error {
	names := t.unchecked
	t.unchecked = nil
	records, err := ap.job.Ledger.GetParked(ctx, names)
	if err != nil {
		return err
	}
	for _, record := range records {
		if record.First.Before(t.since) {
			t.parked--
		}
	}
	return nil
}

// countWritten counts a written row toward proving its mapping.
func (ap *autoPauser) countWritten(mapping string) {
	if !ap.proven[mapping] {
		ap.netWritten[mapping]++
	}
}

// recordProofs stores the newly proven mappings in Redis, for later workers.
func (ap *autoPauser) recordProofs(ctx context.Context) {
	for _, r := range ap.job.Routes {
		if ap.proven[r.Name] || ap.paused[r.Name] || ap.netWritten[r.Name] <= ParkAllowance {
			continue
		}
		if err := ap.job.Ledger.RecordProof(ctx, r.Name, r.Hash); err != nil {
			continue // the next batch retries
		}
		ap.proven[r.Name] = true
	}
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
