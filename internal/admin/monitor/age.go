package monitor

import (
	"time"

	"github.com/lockkeeper/lockkeeper/internal/text"
)

// An Age is how long something has lasted. The zero value means that this is unknown.
type Age struct {
	Duration  time.Duration
	IsMinimum bool // it may have lasted longer
}

// phrase completes a status word, as in "for 5m" or "for 5m+". It returns "" if the age is unknown.
func (a Age) phrase() string {
	switch {
	case a.Duration == 0:
		return ""
	case a.IsMinimum:
		return "for " + text.Span(a.Duration) + "+"
	}

	return "for " + text.Span(a.Duration)
}

// An onset is when a collector first saw a job in its current state.
type onset struct {
	state   string
	at      time.Time
	isFirst bool // the collector didn't see the state before it
}

// ageSince returns the age of a state that began at start, which is zero if Redis has no record of it.
func (s *Flush) ageSince(start time.Time) Age {
	if start.IsZero() {
		return Age{}
	}

	return Age{Duration: max(time.Millisecond, s.At.Sub(start))}
}

// updateOnsets records when each job entered its main state. An outage resets the record, because it hides changes.
func (r *record) updateOnsets(o *Overview) {
	before := r.onsets
	r.onsets = make(map[subject]onset, len(before))
	if !o.Redis.Answers {
		return
	}

	observe := func(job subject, state State) {
		last, isKnown := before[job]
		if last.state != state.Name {
			last = onset{state.Name, o.At, !isKnown}
		}

		r.onsets[job] = last
	}

	for _, f := range o.Flushes {
		observe(subject{"flush", f.Job, ""}, f.mainState())
	}

	for _, s := range o.Schedules {
		for i := range s.Jobs {
			observe(ScheduledJob{s, &s.Jobs[i]}.subject(), s.mainState(s.Jobs[i].Name))
		}
	}
}

// ageOf returns how long the record has shown a job in the named state.
func (r *record) ageOf(job subject, state string) Age {
	r.mu.Lock()
	defer r.mu.Unlock()

	began := r.onsets[job]
	if began.state != state {
		return Age{}
	}

	return Age{r.last.Sub(began.at), began.isFirst}
}
