package monitor

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/backoff"
	"github.com/lockkeeper/lockkeeper/internal/text"
)

const (
	// recordInterval is how often the collector looks for changes while no caller asks.
	recordInterval = 5 * time.Second

	// SampleMaxAge is how long a measurement counts as current.
	SampleMaxAge = 3 * recordInterval

	// maxChanges is how many changes a record keeps.
	maxChanges = 100

	// sampleRetention is how long a record keeps the samples of a flush.
	sampleRetention = time.Hour
)

// A Change is a change of a schedule, a flush or a lock. Its JSON is part of the program's
// interface.
type Change struct {
	At    time.Time `json:"at"`    // when it last happened, by the clock of the reader's machine
	Kind  string    `json:"kind"`  // schedule, flush, lock or redis
	Name  string    `json:"name"`  // of the schedule, the flush or the lock
	Job   string    `json:"job"`   // of the schedule; "" is all jobs
	Text  string    `json:"text"`  // in a sentence, without the name
	Times int       `json:"times"` // how often this change has happened

	event string // the record keeps only the last change with the same event
}

// A Sample is the state of a flush at one moment.
type Sample struct {
	At time.Time

	Oldest      time.Duration // the age of the oldest pending change
	OldestKnown bool

	Out      float64 // keys flushed per second
	OutKnown bool
}

func newSample(f *Flush, now time.Time) Sample {
	s := Sample{At: now}
	if now.Sub(f.At) > SampleMaxAge { // reads are failing, and f is the last known state
		return s
	}

	s.Oldest = f.oldest()
	s.OldestKnown = f.isOldestKnown()
	if f.HasRates() {
		s.Out = f.Rates.Out
		s.OutKnown = true
	}

	return s
}

// A record has the changes between overviews, and the samples of flushes.
type record struct {
	mu      sync.Mutex
	last    time.Time // of the last overview
	urgent  int       // how many of its states fail a check
	changes []Change  // the latest first
	states  map[subject]string
	watch   Watch
	wasAll  bool                   // the last overview had all locks
	active  map[string]FlushLeader // the last known one of each flush
	tracks  map[string][]Sample
}

// A subject is a schedule, one of its jobs, or a flush.
type subject struct{ kind, name, job string }

// Record looks for changes regularly until the collector is closed. So callers also get changes from before
// their first request.
func (c *Collector) Record() {
	c.cache.mu.Lock() // no read begins after close
	defer c.cache.mu.Unlock()

	if c.cache.ctx.Err() != nil {
		return
	}

	c.cache.reads.Go(func() {
		for c.cache.ctx.Err() == nil {
			c.Overview(c.cache.ctx)
			_ = backoff.Sleep(c.cache.ctx, recordInterval, nil) // the loop checks the context
		}
	})
}

// Samples returns the recorded samples of a flush in the last hour, the oldest first.
func (c *Collector) Samples(job string) []Sample {
	c.record.mu.Lock()
	defer c.record.mu.Unlock()

	return slices.Clone(c.record.tracks[job])
}

// Urgent returns how many states of the last overview fail a check.
func (c *Collector) Urgent() int {
	c.record.mu.Lock()
	defer c.record.mu.Unlock()

	return c.record.urgent
}

// update adds the changes since the last overview, and returns the last ones.
func (r *record) update(o *Overview) []Change {
	r.mu.Lock()
	defer r.mu.Unlock()

	if o.At.After(r.last) {
		isFirst := r.last.IsZero()
		r.last, r.urgent = o.At, 0
		for i := range o.States {
			if o.States[i].Fails {
				r.urgent++
			}
		}

		r.updateLocks(o)
		if o.Redis.Answers {
			r.updateFlushes(o)
			r.updateStates(o, isFirst)
		}
	}

	return append([]Change{}, r.changes...)
}

// add puts a change first. If the same change has happened before, the record keeps only the new one, with
// their number.
func (r *record) add(c Change) {
	c.Times = 1
	same := func(old Change) bool {
		return old.Kind == c.Kind && old.Name == c.Name && old.Job == c.Job && old.event == c.event
	}
	if i := slices.IndexFunc(r.changes, same); i >= 0 {
		c.Times += r.changes[i].Times
		r.changes = slices.Delete(r.changes, i, i+1)
	}

	r.changes = slices.Insert(r.changes, 0, c)
	r.changes = r.changes[:min(len(r.changes), maxChanges)]
}

// updateLocks records changes of locks, and outages of Redis. If Redis has more locks than the overview, a
// lock that is missing there may still be held.
func (r *record) updateLocks(o *Overview) {
	var err error
	if !o.Redis.Answers {
		err = fmt.Errorf("%s: %s", StateUnreachable, o.Redis.Error)
	} else if o.Locks.queues == nil {
		return
	}

	isFirst := r.watch.ledger.seen == nil
	isAll := o.Locks.Held == len(o.Locks.List)
	areAll := isAll && r.wasAll
	r.wasAll = isAll
	for _, e := range r.watch.Update(o.Locks.queues, err, o.At, o.At) {
		change := Change{At: e.At, Kind: "lock", Name: e.Name, event: e.Event}
		switch e.Event {
		case EventNoAnswer, EventAnswers:
			change.Kind = "redis"
		case EventHandedOver, EventLost:
		default:
			if isFirst || !areAll {
				continue
			}
		}

		if !isOfJob(e.Name) {
			change.Text = strings.TrimPrefix(e.Line(HolderName), text.QuoteName(e.Name)+" ")
			r.add(change)
		}
	}
}

// updateFlushes records takeovers, and adds a sample of each flush.
func (r *record) updateFlushes(o *Overview) {
	for _, f := range o.Flushes {
		if n := len(r.tracks[f.Job]); n == 0 || o.At.Sub(r.tracks[f.Job][n-1].At) >= recordInterval*9/10 {
			track := append(r.tracks[f.Job], newSample(f, o.At))
			old := slices.IndexFunc(track, func(s Sample) bool { return o.At.Sub(s.At) <= sampleRetention })
			r.tracks[f.Job] = track[old:]
		}

		if f.Active == nil || f.Active.Foreign {
			continue
		}

		before, known := r.active[f.Job]
		r.active[f.Job] = *f.Active
		if known && before.Fence != f.Active.Fence {
			r.add(Change{At: o.At, Kind: "flush", Name: f.Job, Text: takeover(before.Label, f.Active.Label), event: "takeover " + f.Active.Fence})
		}
	}

	for job, track := range r.tracks {
		if o.At.Sub(track[len(track)-1].At) > sampleRetention {
			delete(r.tracks, job)
			delete(r.active, job)
		}
	}
}

// takeover names the new active process and its predecessor. It does not say how long none was active: Redis
// does not know when a process died.
func takeover(before, now string) string {
	if before == now {
		return now + " is active again"
	}

	return now + " took over from " + before
}

// updateStates records the states that have begun or ended.
func (r *record) updateStates(o *Overview, isFirst bool) {
	states := make(map[subject]string)
	observe := func(of subject, name, line string) {
		states[of] = name
		before, known := r.states[of]
		if known && before != name || !known && !isFirst && name != StateOK {
			r.add(Change{At: o.At, Kind: of.kind, Name: of.name, Job: of.job, Text: text.Line(line), event: name})
		}
	}
	for _, f := range o.Flushes {
		state := f.States[0]
		if state.isRoutine() {
			state = State{Name: StateOK}
		}

		observe(subject{"flush", f.Job, ""}, state.Name, f.describeTransition(state))
	}

	for _, s := range o.Schedules {
		state, line := s.stateOf("")
		observe(subject{"schedule", s.Schedule, ""}, state, line)
		for i := range s.Jobs {
			state, line := s.stateOf(s.Jobs[i].Name)
			observe(subject{"schedule", s.Schedule, s.Jobs[i].Name}, state, line)
		}
	}

	r.states = states
}

// describeTransition describes a state that has just begun.
func (s *Flush) describeTransition(state State) string {
	for _, p := range s.Pauses {
		if state.Name == StatePaused && p.Table == "" {
			return fmt.Sprintf("%s %s: %s", StatePaused, PausedBy(p.By, time.Time{}, 0), p.Reason)
		}
	}

	if state.Name == StateOK {
		return StateOK
	}

	state.Do = ""
	return state.Line()
}

// stateOf returns the first state of a job, or with "" the first state that is about the whole schedule.
// line describes it as a state that has just begun.
func (s *Schedule) stateOf(job string) (name, line string) {
	i := slices.IndexFunc(s.States, func(state State) bool { return state.Job == job })
	if i < 0 || s.States[i].Name == StateOK {
		return StateOK, StateOK
	}

	state := s.States[i]
	state.Do = ""
	for n := range s.Jobs {
		switch j := &s.Jobs[n]; {
		case j.Name != job:
		case state.Name == StateJobPaused:
			state.Text = PausedBy(j.Paused.By, time.Time{}, 0) + ": " + j.Paused.Reason
		case state.Name == StateStopping:
			state.Text = j.Stop.String()
		case state.Name == StateFailed && j.LastRun().IsEndKnown():
			first, _, _ := strings.Cut(j.Latest.Error, "\n")
			state.Text = fmt.Sprintf("%s on %s: %s", j.Latest.Outcome, j.Latest.Who, first)
		}
	}

	return state.Name, state.Line()
}
