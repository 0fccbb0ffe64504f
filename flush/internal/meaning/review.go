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

// A job records on Redis what each mapping makes of its keys: their meaning. A review pauses a mapping for three kinds of
// reason: it differs from that record, it conflicts with another job in the registry (a rival), or a look at the data has
// raised an objection (firstpass.go). The pause has a hash of its reasons, Pause.Change. An operator accepts that hash, so
// other reasons pause the mapping again.

// A Reviewer compares the mappings of one term with the meanings of their keys. Only one goroutine at a time may use it.
type Reviewer struct {
	job      *job.Job
	label    string
	registry registry

	tables     Tables
	objections map[*route.Route]objection
	openEdits  map[*route.Route]edit // each with the added fields about which no entry has said anything yet
	evidence   map[*route.Route]evidence
	isSampled  map[*route.Route]bool // AdmitsKeys has seen entries

	seen string // the meanings and the pauses after the last review
}

// NewReviewer returns the reviewer of a process with this label. openJob returns another job on the same Redis.
func NewReviewer(j *job.Job, tables Tables, label string, openJob func(name string) *job.Job) *Reviewer {
	return &Reviewer{
		job: j, label: label, tables: tables, objections: make(map[*route.Route]objection),
		openEdits: make(map[*route.Route]edit), evidence: make(map[*route.Route]evidence),
		isSampled: make(map[*route.Route]bool),
		registry:  registry{job: j, openJob: openJob, jobs: make(map[string]*job.Job)},
	}
}

// describeState returns a text that changes with the recorded meanings, and with the pauses of mappings other than Auto ones.
func describeState(c ledger.Control) string {
	pauses, state := c.Pauses(), c.Meanings()
	for _, name := range slices.Sorted(maps.Keys(pauses)) {
		if p := pauses[name]; name != "" && !p.Auto {
			state += "\n" + name + " " + p.Change
		}
	}
	return state
}

// IsDue reports whether Review has to be called before the next batch, by a new state of the hash control.
func (rv *Reviewer) IsDue(c ledger.Control) bool { return describeState(c) != rv.seen }

// Review pauses the mappings that would change a meaning, and records the meanings of the others. Unless IsDue is false
// for a later state of the hash control, it has to be called again. It reports whether it has ended a pause.
func (rv *Reviewer) Review(ctx context.Context, c ledger.Control) (hasResumed bool, err error) {
	if err := rv.registry.read(ctx, c); err != nil {
		return false, err
	}
	rv.checkFirstPasses(ctx, c, readRecord(c, rv.job.Routes), false)
	review, active := rv.decide(c)
	isStored, err := rv.job.Ledger.RecordReview(ctx, c, review)
	if !isStored {
		return false, err
	}
	before := c.Pauses()
	for name, p := range review.Pauses {
		hasResumed = hasResumed || p == nil
		if p != nil && p.Change != "" && p.Change != before[name].Change {
			rv.job.Log.Error("mapping paused, because it would change what its keys mean", "table", name, "reason", p.Reason)
		}
	}
	rv.seen = describeState(c.After(review))
	rv.registry.write(ctx, c, active)
	return hasResumed, nil
}

// DescribeMakers describes the mappings of other jobs for a table. It may run beside the methods of take.Inspector.
func (rv *Reviewer) DescribeMakers(ctx context.Context, c ledger.Control, table string) Makers {
	return rv.registry.describeMakers(ctx, c, table)
}

// Preview returns the pauses that Review would set, by the names of their mappings. It writes nothing.
func (rv *Reviewer) Preview(ctx context.Context, c ledger.Control) (map[string]ledger.Pause, error) {
	if err := rv.registry.read(ctx, c); err != nil {
		return nil, err
	}
	rec, pauses := readRecord(c, rv.job.Routes), make(map[string]ledger.Pause)
	rv.checkFirstPasses(ctx, c, rec, true)
	maps.DeleteFunc(rv.objections, func(_ *route.Route, o objection) bool { return o.isUnsure }) // the table may be still to come
	for _, r := range rv.job.Routes {
		if _, p := rv.judge(c, rec, r); p != nil {
			pauses[r.Name] = *p
		}
	}
	return pauses, nil
}

// decide returns what to store, and the meanings of the mappings that may go on.
func (rv *Reviewer) decide(c ledger.Control) (review ledger.Review, active []Meaning) {
	routes := rv.job.Routes
	before, pauses := readRecord(c, routes), c.Pauses()
	review.Pauses = before.movePauses(c, routes)
	// In review.Pauses, nil ends a pause, and a missing name leaves it as it is. The pauses of earlier reviews end, unless
	// the second loop finds that they are still needed.
	for name, p := range pauses {
		if _, isMoved := review.Pauses[name]; !isMoved && p.Change != "" {
			review.Pauses[name] = nil
		}
	}
	after := before.trimmed(routes)
	for _, r := range routes {
		now, needed := rv.judge(c, before, r)
		existing, isPaused := pauses[r.Name]
		switch {
		case needed == nil: // the mapping may go on
			delete(rv.objections, r)
			delete(rv.evidence, r)
			if rv.HasQuestion(r) {
				rv.openEdits[r].keepOpen(&now)
			}
			after, active = after.with(now), append(active, now)
			review.StrandedJobs = append(review.StrandedJobs, rv.registry.findStranded(&now)...)
		case review.Pauses[r.Name] != nil: // an operator's pause ends first
		case isPaused && existing.Change == needed.Change: // it has this very pause already
			delete(review.Pauses, r.Name)
		default:
			review.Pauses[r.Name] = needed
		}
	}
	slices.Sort(review.StrandedJobs)
	review.StrandedJobs, review.Meanings = slices.Compact(review.StrandedJobs), after.trimmed(routes).encode()
	return review, active
}

// judge returns the meaning of a mapping, and the pause that it needs, or nil.
func (rv *Reviewer) judge(c ledger.Control, rec record, r *route.Route) (Meaning, *ledger.Pause) {
	now := Of(r)
	recorded := rec.find(&now)
	if recorded >= 0 && now.agreesWith(&rec[recorded]) {
		now.Accepts = rec[recorded].Accepts
		now.OpensFields = now.OpensFields || (now.AlsoTaken != nil && rec[recorded].OpensFields)
	}
	rivals, reasons := rv.registry.findRivals(&now)
	if recorded < 0 {
		reasons = append(reasons, rv.registry.findHalted(&now)...)
	}
	if change := rec.describeChange(r, rv.job.Routes); change != "" {
		reasons = slices.Insert(reasons, 0, change)
	}
	id := strings.Join(reasons, "; also, ")
	if o := rv.objections[r]; o.reason != "" {
		id, reasons = id+o.id, append(reasons, o.reason)
	}
	if reasons == nil {
		return now, nil
	}
	reason := strings.Join(reasons, "; also, ")
	sum := sha256.Sum256([]byte(id))
	change := hex.EncodeToString(sum[:6])
	if c.AcceptedChange(r.Name) == change {
		now.Accepts = slices.Concat(now.Accepts, rivals)
		return now, nil
	}
	return now, &ledger.Pause{Table: r.Name, Reason: reason, By: rv.label, Since: time.Now(), Change: change}
}
