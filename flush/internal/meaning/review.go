package meaning

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/job"
	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
)

// A Reviewer decides which mappings must be paused because of an unsafe config change. The active worker uses one for
// the duration of its epoch. It is not safe for concurrent use.
type Reviewer struct {
	job      *job.Job
	label    string
	registry registry

	tables     Tables
	objections map[*route.Route]objection // the latest results of updateObjections
	openEdits  map[*route.Route]edit      // the edits of take mappings, reduced to the new fields that are still unverified
	evidence   map[*route.Route]evidence  // the keys and entries that the consumer has found for the next review
	isSampled  map[*route.Route]bool      // AdmitsKeys has already read some of the mapping's entries

	reviewedState string // the result of stateFingerprint after the last review
}

// NewReviewer returns a Reviewer for j. label identifies this process in the pauses that it sets. openJob opens another
// job on the same Redis by name.
func NewReviewer(j *job.Job, tables Tables, label string, openJob func(name string) *job.Job) *Reviewer {
	return &Reviewer{
		job:        j,
		label:      label,
		tables:     tables,
		objections: make(map[*route.Route]objection),
		openEdits:  make(map[*route.Route]edit),
		evidence:   make(map[*route.Route]evidence),
		isSampled:  make(map[*route.Route]bool),
		registry:   registry{job: j, openJob: openJob, jobs: make(map[string]*job.Job)},
	}
}

// stateFingerprint returns a fingerprint of the state that a review depends on: the recorded meanings and the pauses of
// mappings. It ignores automatic pauses and the pause of the whole job.
func stateFingerprint(c ledger.Control) string {
	pauses := c.Pauses()
	state := c.Meanings()
	for _, name := range slices.Sorted(maps.Keys(pauses)) {
		if p := pauses[name]; name != wholeJob && !p.Auto {
			state += "\n" + name + " " + p.Change
		}
	}
	return state
}

// IsDue reports whether Review must be called before the next batch, given a fresh snapshot of the control hash.
func (rv *Reviewer) IsDue(c ledger.Control) bool { return stateFingerprint(c) != rv.reviewedState }

// forgetReviewedState makes the next review due, even if the recorded meanings and the pauses stay the same.
func (rv *Reviewer) forgetReviewedState() { rv.reviewedState = "" }

// Review pauses the mappings with unsafe changes, and records the meanings of the others. Call it again until IsDue is false
// for a fresh snapshot of the control hash. It reports whether it ended a pause.
func (rv *Reviewer) Review(ctx context.Context, c ledger.Control) (hasResumed bool, err error) {
	if err := rv.registry.read(ctx, c); err != nil {
		return false, err
	}
	rv.updateObjections(ctx, c, readRecord(c, rv.job.Routes), consumerOnly)
	review, active := rv.concludeReview(c)
	isStored, err := rv.job.Ledger.RecordReview(ctx, c, review)
	if err != nil {
		return false, err
	}
	if !isStored { // the control hash has changed since c was read, so the caller must try again
		return false, nil
	}
	before := c.Pauses()
	for name, p := range review.Pauses {
		if p == nil { // the review has ended this pause
			hasResumed = true
			continue
		}
		if isReviewPause(*p) && p.Change != before[name].Change {
			rv.job.Log.Error("mapping paused, because it would change what its keys mean", "table", name, "reason", p.Reason)
		}
	}
	rv.reviewedState = stateFingerprint(c.WithReview(review))
	rv.registry.write(ctx, c, active)
	return hasResumed, nil
}

// ReadParentWriters summarizes the state of other jobs that insert rows into table. It may run concurrently with the
// methods of take.Inspector.
func (rv *Reviewer) ReadParentWriters(ctx context.Context, c ledger.Control, table string) ParentWriters {
	return rv.registry.readParentWriters(ctx, c, table)
}

// Preview returns the pauses that Review would set, by the names of their mappings. It writes nothing.
func (rv *Reviewer) Preview(ctx context.Context, c ledger.Control) (map[string]ledger.Pause, error) {
	if err := rv.registry.read(ctx, c); err != nil {
		return nil, err
	}
	rec := readRecord(c, rv.job.Routes)
	rv.updateObjections(ctx, c, rec, searchRedis)
	maps.DeleteFunc(rv.objections, func(_ *route.Route, o objection) bool { return o.inconclusive }) // the table may not exist yet
	pauses := make(map[string]ledger.Pause)
	for _, r := range rv.job.Routes {
		if _, p := rv.reviewMapping(c, rec, r); p != nil {
			pauses[r.Name] = *p
		}
	}
	return pauses, nil
}

// concludeReview returns the updated record and pauses to store in Redis, and the meanings of the mappings that may run. It
// discards the objections and evidence of those mappings.
func (rv *Reviewer) concludeReview(c ledger.Control) (review ledger.Review, active []Meaning) {
	routes := rv.job.Routes
	before := readRecord(c, routes)
	pauses := c.Pauses()
	review.Pauses = before.movePauses(c, routes) // an operator's pause follows a renamed mapping
	// In review.Pauses, nil ends a pause, and a missing name leaves it as it is. The pauses of earlier reviews end, unless
	// the second loop finds that they are still needed.
	for name, p := range pauses {
		if _, isMoved := review.Pauses[name]; !isMoved && isReviewPause(p) {
			review.Pauses[name] = nil
		}
	}
	after := before.trimmed(routes)
	for _, r := range routes {
		current, needed := rv.reviewMapping(c, before, r)
		if needed == nil {
			delete(rv.objections, r)
			delete(rv.evidence, r)
			if rv.HasQuestion(r) { // no entry has verified the new fields yet, so later reviews must still see the edit
				rv.openEdits[r].keepOpen(&current)
			}
			after = after.with(current)
			active = append(active, current)
			review.StrandedJobs = append(review.StrandedJobs, rv.registry.findStranded(&current)...)
			continue
		}
		if review.Pauses[r.Name] != nil { // an operator's pause takes precedence
			continue
		}
		if existing, paused := pauses[r.Name]; paused && existing.Change == needed.Change {
			delete(review.Pauses, r.Name) // keep the existing pause
		} else {
			review.Pauses[r.Name] = needed
		}
	}
	slices.Sort(review.StrandedJobs)
	review.StrandedJobs = slices.Compact(review.StrandedJobs)
	review.Meanings = after.trimmed(routes).encode()
	return review, active
}

// reviewMapping returns a mapping's current meaning and the pause that it needs. The pause is nil if the mapping is
// safe, or if an operator has accepted exactly these reasons.
func (rv *Reviewer) reviewMapping(c ledger.Control, rec record, r *route.Route) (Meaning, *ledger.Pause) {
	current := Of(r)
	recorded, isRecorded := rec.lookup(&current)
	if isRecorded && current.agreesWith(recorded) {
		current.inheritFrom(recorded)
	}
	conflictingJobs, reasons := rv.registry.findConflicts(&current)
	if !isRecorded {
		reasons = append(reasons, rv.registry.findHalted(&current)...)
	}
	if change := rec.describeChange(r, rv.job.Routes); change != "" {
		reasons = slices.Insert(reasons, 0, change)
	}
	// id is the text that gets hashed. It uses an objection's id instead of its message, whose counts may change and
	// would then invalidate the operator's acceptance.
	id := strings.Join(reasons, "; also, ")
	if o := rv.objections[r]; o.exists() {
		id += o.id
		reasons = append(reasons, o.reason)
	}
	if len(reasons) == 0 {
		return current, nil
	}
	reason := strings.Join(reasons, "; also, ")
	change := hashChange(id)
	if c.AcceptedChange(r.Name) == change {
		current.Accepts = slices.Concat(current.Accepts, conflictingJobs)
		return current, nil
	}
	return current, &ledger.Pause{Table: r.Name, Reason: reason, By: rv.label, Since: time.Now(), Change: change}
}

// inheritFrom copies the parts of a recorded meaning that don't come from the config: the conflicts that an operator
// has accepted, and whether JSON was found inside a field.
func (m *Meaning) inheritFrom(recorded *Meaning) {
	m.Accepts = recorded.Accepts
	if m.AlsoTaken != nil && recorded.OpensFields {
		m.OpensFields = true
	}
}

// hashChange returns the short hash by which an operator accepts the reasons for a pause.
func hashChange(id string) string {
	const hashBytes = 6
	sum := sha256.Sum256([]byte(id))
	return hex.EncodeToString(sum[:hashBytes])
}
