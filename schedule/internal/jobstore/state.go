package jobstore

import (
	"strings"
	"time"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/schedule/internal/cron"
)

// State is a job's parsed state hash.
type State struct {
	When        string
	DoneUntil   Millis         // all ticks up to this time are done; see IsKnown
	ZonedTick   cron.ZonedTick // the last done tick, if the job has a time zone; see IsZonedTickCurrent
	LastClaimed Millis         // the latest tick that a scheduler has claimed
	LastMissed  Millis         // the latest tick that was skipped because it missed its catch-up deadline
	Gap         Gap            // excludes the ticks up to Since and LastMissed

	// GapOpened is not stored. The reader sets it to when it first saw that a clock had gone back into Gap.
	GapOpened time.Time

	// These times are on the Redis clock.
	Now      time.Time // when the state was read, to the microsecond
	Started  Millis    // when the last attempt started
	Created  Millis    // when a scheduler first registered the job
	Since    Millis    // when the job was created, rescheduled, resumed or added back
	Restored Millis    // when a scheduler restored the job after Redis had lost it

	Paused  *Pause
	Request *Request
	Running *Run
	Retry   Retry

	CanceledTrigger int64 // the RunName.Number of the last trigger that an operator canceled

	PauseChange   PauseChange
	PauseRestored bool // this Join restored a pause or resume that Redis had lost

	// BeforeJoin has the values that this Join found. It overwrites them if the job was rescheduled.
	BeforeJoin struct {
		When string
		Last Millis
	}

	Ended    Attempt // the last attempt whose end is recorded
	Outcome  string  // the outcome of Ended; "" if an older release recorded it
	Reported Attempt // the last attempt that a scheduler has reported as lost
	Lost     int     // a leader job's consecutive lost runs

	alive       string  // ID MS of the last Join.Alive
	interrupted Attempt // an attempt that was left for a leader to rerun
	stop        *Stop
	stopped     RunName // the run that stop is about
	output      string  // ID ABSENCE of the last attempt that has ended
}

// IsKnown reports whether a scheduler has registered the job in Redis.
func (st *State) IsKnown() bool { return st.DoneUntil != 0 }

// Age returns how long before the state was read t was, in whole milliseconds. It is negative if t was yet to come, as
// after the Redis clock is set back.
func (st *State) Age(t Millis) time.Duration { return MillisOf(st.Now).Sub(t) }

// IsDoneTick reports whether run is a tick that counts as done.
func (st *State) IsDoneTick(run RunName) bool {
	return run.Kind == Tick && run.TickMillis() <= st.DoneUntil
}

// LatestTick returns the latest tick that is done or claimed.
func (st *State) LatestTick() Millis { return max(st.DoneUntil, st.LastClaimed) }

// IsZonedTickCurrent reports whether ZonedTick belongs to DoneUntil. Resuming a job and skipping a tick advance
// only DoneUntil.
func (st *State) IsZonedTickCurrent() bool { return Millis(st.ZonedTick.Last) == st.DoneUntil }

// LastDone returns DoneUntil without the lead that it has over a zoned tick.
func (st *State) LastDone() Millis {
	if st.IsZonedTickCurrent() {
		return Millis(st.ZonedTick.Tick)
	}

	return st.DoneUntil
}

// A PauseChange is a job's latest pause or resume. It holds the raw hash fields, so that Join can restore them.
type PauseChange struct{ field, pause string }

// IsAfter reports whether s is more recent than other.
func (s PauseChange) IsAfter(other PauseChange) bool {
	at, _, _ := strings.Cut(s.field, " ")
	otherAt, _, _ := strings.Cut(other.field, " ")
	return number(at) > number(otherAt)
}

// IsPause reports whether s paused the job.
func (s PauseChange) IsPause() bool { return strings.HasSuffix(s.field, " paused") }

// Resumed returns when s resumed the job, or 0 if it didn't.
func (s PauseChange) Resumed() Millis {
	micros, isResume := strings.CutSuffix(s.field, " resumed")
	if !isResume {
		return 0
	}

	return Millis(number(micros) / 1000)
}

// WasResumed reports whether Since is the end of a pause.
func (st *State) WasResumed() bool { return st.Since != 0 && st.PauseChange.Resumed() == st.Since }

// A Retry holds a failed attempt's fencing token, and the time of the next attempt.
type Retry struct {
	Fence lockkeeper.Fence
	At    time.Time
}

// Unfinished returns the last attempt if its run has no final outcome, because the attempt is in progress, is awaiting
// a retry, or was interrupted.
func (st *State) Unfinished() (a Attempt, found bool) {
	switch {
	case st.Running != nil:
		return st.Running.Attempt, true
	case !st.Ended.IsZero() && (st.Retry.Fence == st.Ended.Fence || st.interrupted == st.Ended):
		return st.Ended, true
	}

	return Attempt{}, false
}

// IsRunAlive reports whether the scheduler of the run in progress has recently confirmed that it is still running it.
func (st *State) IsRunAlive() bool {
	id, until, _ := strings.Cut(st.alive, " ")
	if st.Running == nil || st.Running.ID != id {
		return false
	}

	left := Millis(number(until)).Sub(MillisOf(st.Now))
	return left > 0 && left <= maxAlive // more means that the Redis clock was set back
}

// StopOf returns the request to stop a run, or nil.
func (st *State) StopOf(run RunName) *Stop {
	if st.stopped != run {
		return nil
	}

	return st.stop
}

// AbsenceOf returns why an attempt may have no output, or "" if that is unknown. Redis keeps the reason only for the
// last finished attempt.
func (st *State) AbsenceOf(id string) string {
	if absence, found := strings.CutPrefix(st.output, id+" "); found {
		return absence
	}

	return ""
}

// parseState parses a state hash. It treats a malformed field, such as one set by hand, as missing.
func parseState(now, fields any) State {
	list, _ := fields.([]any)
	m := make(map[string]string, len(list)/2)
	for i := 0; i+1 < len(list); i += 2 {
		name, _ := list[i].(string)
		m[name], _ = list[i+1].(string)
	}

	st := State{
		Now:         time.UnixMicro(number(now)),
		DoneUntil:   Millis(number(m["last"])),
		ZonedTick:   cron.ParseZonedTick(m["local"]),
		LastClaimed: max(parseAttempt(m["run"]).TickMillis(), parseAttempt(m["ended"]).TickMillis()),
		LastMissed:  Millis(number(m["missed"])),
		When:        m["when"],
		Started:     Millis(number(m["started"])),
		Created:     Millis(number(m["new"])),
		Since:       Millis(number(m["since"])),
		Restored:    Millis(number(m["back"])),
		Request:     parseRequest(m["trigger"]),
		Running:     parseRun(m["run"], runningFormat),
		PauseChange: PauseChange{m["switched"], m["pause"]},
		Ended:       parseAttempt(m["ended"]),
		Reported:    parseAttempt(m["reported"]),
		Lost:        int(number(m["lost"])),
		alive:       m["alive"],
		interrupted: parseAttempt(m["cut"]),
		output:      m["output"],
	}
	if outcome, ok := strings.CutPrefix(m["outcome"], m["ended"]); ok {
		st.Outcome = outcome
	}

	if gap := parseGap(m["gap"]); gap != (Gap{}) {
		st.Gap = Gap{After: max(gap.After, st.Since, st.LastMissed), Before: gap.Before}
	}

	st.stopped, st.stop = parseStop(m["stop"])
	if text, ok := m["pause"]; ok {
		st.Paused = parsePause(text)
	}

	if id, _, ok := strings.Cut(m["canceled"], " "); ok {
		st.CanceledTrigger = number(id)
	}

	if fence, at, ok := strings.Cut(m["retry"], " "); ok {
		st.Retry = Retry{lockkeeper.Fence(number(fence)), time.UnixMilli(number(at)).UTC()}
	}

	return st
}
