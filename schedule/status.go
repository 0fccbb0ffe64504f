package schedule

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/internal/script"
	"github.com/lockkeeper/lockkeeper/schedule/internal/cron"
)

// A Run is one run of a job, in progress or in the history. All times but Scheduled are the server's.
type Run struct {
	Job       string           `json:"job"`
	ID        string           `json:"id"`        // unique among the job's runs and their attempts
	Scheduled time.Time        `json:"scheduled"` // the tick, or the time of the trigger
	Triggered bool             `json:"triggered,omitempty"`
	Started   time.Time        `json:"started"`
	Ended     time.Time        `json:"ended,omitzero"` // zero while it runs; if its process died, when the next claim found that out
	Who       string           `json:"who"`            // the label of its process
	Fence     lockkeeper.Fence `json:"fence,string"`
	Outcome   Outcome          `json:"outcome,omitempty"` // "" while it runs
	Error     string           `json:"error,omitempty"`   // at most about 1000 bytes of it
}

// IsEndKnown reports whether Ended is when the run has ended. It is false for a run in progress, and for a lost
// run whose process never reported its end. The history has no error for such a run, except a request to stop it.
func (r *Run) IsEndKnown() bool {
	isUnreported := r.Outcome == Lost && (r.Error == "" || isStopNote(r.Error))
	return !r.Ended.IsZero() && !isUnreported
}

// A Status is the status of a schedule.
type Status struct {
	Schedule string      `json:"schedule"`
	Time     time.Time   `json:"time"` // of the server
	Jobs     []JobStatus `json:"jobs"`
	Members  []Member    `json:"members"`

	// Differs is true if a live process has other jobs or settings than the process that asks.
	Differs bool `json:"differs"`
}

// A Holder is the process that has the lock of a job.
type Holder struct {
	Who   string           `json:"who"`          // its label; "" if the lock's value is not Lockkeeper's
	Fence lockkeeper.Fence `json:"fence,string"` // 0 if Who is ""
	Since time.Time        `json:"since,omitzero"`
}

// holderOf reads the value of a lock.
func holderOf(value string) *Holder {
	v, ours := script.ParseValue(value)
	if !ours {
		return &Holder{}
	}
	return &Holder{Who: v.Label, Fence: lockkeeper.Fence(v.Fence), Since: time.UnixMicro(v.Since).UTC()}
}

// has reports whether a run belongs to this lease, and not to an earlier one. The fence of a lease can be
// raised during a run.
func (h *Holder) has(run *Run) bool {
	return h != nil && h.Fence > 0 && (run.Fence >= h.Fence || !run.Started.Before(h.Since))
}

// A JobStatus is the status of one job.
type JobStatus struct {
	Name   string `json:"name"`
	When   string `json:"when"`
	Words  string `json:"words,omitempty"` // When in plain words; "" for a program's own When
	Leader bool   `json:"leader,omitempty"`

	// Next is the next tick to run, without its jitter; zero if there is none, or while the job is
	// paused.
	Next time.Time `json:"next,omitzero"`

	// Instants is not nil if machines have different instants for the same tick, because their time zone
	// databases differ. It lists the instants of the next such tick, the earliest first: the tick runs
	// then. It is a pointer so that a JobStatus can be compared.
	Instants *[]Instant `json:"instants,omitempty"`

	Paused  *Pause   `json:"paused,omitempty"`
	Request *Request `json:"request,omitempty"` // not yet taken by a process

	// Holder is the process that leads the job, or runs it now; nil if there is none.
	Holder *Holder `json:"holder,omitempty"`

	// Running is the run in progress. Interrupted is a run whose process died or lost the lock before it
	// recorded the end; it is shown until the next run begins.
	Running     *Run `json:"running,omitempty"`
	Interrupted *Run `json:"interrupted,omitempty"`

	// Stop is the request to stop the run that is Running or Interrupted. Unstoppable is true if the process
	// of the current run is too old to hear such a request.
	Stop        *Stop `json:"stop,omitempty"`
	Unstoppable bool  `json:"unstoppable,omitempty"`

	// Overruns is true if the run in progress takes longer than the time between two ticks.
	Overruns bool `json:"overruns,omitempty"`

	// Latest is the last run, or attempt of a run, that has ended. Succeeded is the last successful run,
	// if it is among the last hundred.
	Latest    *Run `json:"latest,omitempty"`
	Succeeded *Run `json:"succeeded,omitempty"`

	// EarlierFailure is set only while the latest run is repeated. It is the last run since Succeeded that has
	// failed for good, or the last attempt that was lost. It is nil if the job was well before the latest run.
	EarlierFailure *Run `json:"earlier_failure,omitempty"`

	// Retry is when the next attempt begins; zero if there is none, or while it runs.
	Retry time.Time `json:"retry,omitzero"`

	// Due is the tick before the last one: a job without a success since then is late. It is zero for a
	// paused job, and for a job with fewer ticks.
	Due time.Time `json:"due,omitzero"`

	// Seen is when a process last reported that it has the job. Redis remembers jobs for 90 days.
	Seen time.Time `json:"-"`
}

// Current returns the attempt in progress, or the failed one whose retry is planned; nil if there is neither.
func (j *JobStatus) Current() *Run {
	if j.Running == nil && !j.Retry.IsZero() {
		return j.Latest
	}
	return j.Running
}

// LastRun returns the last attempt that is over: the interrupted one, as lost and without an end, or else Latest.
func (j *JobStatus) LastRun() *Run {
	if j.Interrupted == nil {
		return j.Latest
	}
	lost := *j.Interrupted
	lost.Outcome = Lost
	return &lost
}

// Late reports whether the job has not succeeded since it was due.
func (j *JobStatus) Late() bool {
	return !j.Due.IsZero() && (j.Succeeded == nil || j.Succeeded.Ended.Before(j.Due))
}

// IsRepeated reports whether the latest run has failed and its next attempt is running or due.
func (j *JobStatus) IsRepeated() bool {
	if j.Running == nil || j.Latest == nil || j.Latest.Outcome == OK {
		return !j.Retry.IsZero()
	}
	return j.Running.Triggered == j.Latest.Triggered && j.Running.Scheduled.Equal(j.Latest.Scheduled)
}

// Status returns the status of the schedule, with the jobs that this process has. It sends one request
// for the processes, and one for up to a hundred jobs, or one for each job on a cluster.
func (s *Scheduler) Status(ctx context.Context) (Status, error) {
	status := Status{Schedule: s.cfg.Name}
	var err error
	if status.Time, status.Members, _, err = s.members(ctx, "", ""); err != nil {
		return Status{}, err
	}
	hash := s.hash
	if s.observes && len(status.Members) > 0 { // an observer has no jobs to compare
		hash = slices.MaxFunc(status.Members, func(a, b Member) int { return a.Since.Compare(b.Since) }).Hash
	}
	for i := range status.Members {
		m := &status.Members[i]
		m.Differs = len(s.jobs) > 0 && m.Hash != hash
		status.Differs = status.Differs || m.Differs
	}
	status.Jobs = make([]JobStatus, len(s.jobs))
	err = s.forEach(s.jobs, func(i int, r *runner) (err error) {
		status.Jobs[i], err = r.status(ctx, status.Members)
		return err
	})
	if err != nil {
		return Status{}, err
	}
	return status, nil
}

// History returns the last runs of a job that have ended, at most n, the latest first.
func (s *Scheduler) History(ctx context.Context, job string, n int) ([]Run, error) {
	r, err := s.findJob(job)
	switch {
	case err != nil:
		return nil, err
	case n < 1:
		return nil, fmt.Errorf("schedule: %d runs: at least 1", n)
	}
	var all []Run
	for from := 0; len(all) < n; from += mostRead {
		found, err := r.look(ctx, min(n, mostRead), from)
		if err != nil || len(found.runs) == 0 {
			return all, err
		}
		runs := found.runs
		// A run that ends between two requests shifts the list, so some runs come twice.
		before := all[max(0, len(all)-mostRead):]
		runs = slices.DeleteFunc(runs, func(run Run) bool { return slices.Contains(before, run) })
		all = append(all, runs[:min(len(runs), n-len(all))]...)
	}
	return all, nil
}

// mostRead is how many runs one request reads: Redis answers no other client meanwhile.
const mostRead = 500

// A look is all that Redis has of a job.
type look struct {
	state
	holder *Holder
	runs   []Run
	good   *Run      // the last successful run
	bad    *Run      // see JobStatus.EarlierFailure
	seen   time.Time // when a process last reported that it has the job
}

// look reads a job, and n of its runs after skipping the latest ones, as many as later says.
func (r *runner) look(ctx context.Context, n, later int) (found look, err error) {
	keys, args := []string{r.keys.lock, r.keys.state, r.keys.runs}, []string{strconv.Itoa(n), strconv.Itoa(later)}
	ask := r.s.looks.run
	if n > 1 { // a history fills a request
		ask = r.s.looks.runAlone
	}
	reply, err := ask(ctx, keys, args...)
	if err != nil {
		return found, err
	}
	v, ok := reply.([]any)
	if !ok || len(v) != 7 {
		return found, unexpected(reply)
	}
	found.state = r.parseState(v[0], v[2])
	if value, held := v[1].(string); held {
		found.holder = holderOf(value)
	}
	list, _ := v[3].([]any)
	for _, item := range list {
		text, _ := item.(string)
		if run := parseRun(r.Name, text, true); run != nil {
			found.runs = append(found.runs, *run)
		}
	}
	if text, ok := v[4].(string); ok {
		found.good = parseRun(r.Name, text, true)
	}
	if text, ok := v[6].(string); ok {
		found.bad = parseRun(r.Name, text, true)
	}
	if left := number(v[5]); left > 0 {
		found.seen = time.UnixMicro(found.now).Add(time.Duration(left)*time.Millisecond - stateLife).UTC()
	}
	return found, nil
}

func (r *runner) status(ctx context.Context, members []Member) (JobStatus, error) {
	found, err := r.look(ctx, 1, 0)
	if err != nil {
		return JobStatus{}, err
	}
	st, holder := found.state, found.holder
	if r.s.observes {
		r = r.observed(found, members)
	}
	j := JobStatus{Name: r.Name, When: r.When.String(), Words: inWords(r.When), Leader: r.Leader, Paused: st.paused, Request: st.request, Holder: holder, Succeeded: found.good, Seen: found.seen}
	if len(found.runs) > 0 {
		j.Latest = &found.runs[0]
	}
	if st.running != nil && holder.has(st.running) {
		j.Running = st.running
		j.Overruns = !r.lastButOne(st.running.Started, time.UnixMicro(st.now)).IsZero()
	} else {
		j.Interrupted = st.running
	}
	j.Due = r.due(&j, st)
	if j.Latest != nil && j.Latest.Fence == st.retry.fence && holder.has(j.Latest) { // else its process has died
		j.Retry = st.retry.at
	}
	if j.IsRepeated() {
		j.EarlierFailure = found.bad
	}
	if st.running != nil {
		j.Stop = st.stopOf(st.running.name())
	}
	j.Unstoppable = j.Current() != nil && j.Current().Fence != st.stoppable
	ranBy := "another machine"
	if j.Latest != nil && j.Latest.Scheduled.UnixMilli() == st.mark.Tick {
		ranBy = j.Latest.Who
	}
	views, unseen := r.views(members, st)
	instants := r.instants(time.UnixMicro(st.now), views, unseen, st, ranBy)
	if instants != nil {
		j.Instants = &instants
	}
	st.request = nil
	if st.last == 0 { // no process has joined the job yet
		st.last = st.now / 1000
	}
	j.Next = r.nextTick(time.UnixMicro(st.now), views, st)
	return j, nil
}

// forgotten is how long after its last report a process counts as dead.
const forgotten = 30 * time.Second

// A Member is a process that runs the schedule.
type Member struct {
	ID    string    `json:"id"`
	Label string    `json:"label"`
	Since time.Time `json:"since"` // by its own clock
	Seen  time.Time `json:"seen"`  // when it reported, by the server's clock

	// Hash covers its jobs and their settings. Differs is true if the process that asks has jobs with
	// another hash.
	Hash    string `json:"hash"`
	Differs bool   `json:"differs"`

	// Ahead is how far its clock is ahead of the server's, minus the duration of a request.
	Ahead time.Duration `json:"ahead"`

	// Unable maps the jobs that it leaves to others to the reasons.
	Unable map[string]string `json:"unable,omitempty"`

	zones map[string]cron.Offsets // from its time zone database; nil if it reports none, or needs none
	rests map[string]int64        // see saying.Rests
}

// refresh reads the jobs in turn, to find changes that no message told this process of, such as a pause.
// It also sends Redis the ticks that this process knows, in case Redis has lost them; after such a loss
// it reads all jobs. Without a subscription it always reads all. It also warns of machines with other
// times.
func (s *Scheduler) refresh(ctx context.Context, members []Member, all bool) error {
	now := s.cfg.Now()
	for _, r := range s.jobs {
		if w := r.awaited.Load(); w != nil && w.due(now.Add(-time.Second)) { // the wall clock was set
			nudge(r.wake)
		}
	}
	n := len(s.jobs)
	switch {
	case all, !s.isListening.Load():
	case s.asksAlone.Load(): // a cluster can lose some of the jobs
		n = min(n, max(maxRefreshed, (n+1)/2))
	default:
		n = min(n, maxRefreshed)
	}
	jobs := make([]*runner, n)
	for i := range jobs {
		jobs[i] = s.jobs[(s.refreshed+i)%len(s.jobs)]
	}
	s.refreshed += n
	return s.forEach(jobs, func(_ int, r *runner) error {
		if !r.joined.Load() {
			return nil
		}
		st, err := s.join(ctx, r)
		if err != nil {
			nudge(r.wake) // the runner's own request fails too, or shows that the job can go on
			if isRefusal(err) {
				return nil // the refusal may concern only this job
			}
			return err
		}
		r.checkZones(time.UnixMicro(st.now), members, st)
		if w := r.awaited.Load(); w != nil && r.Job.next(st, s.cfg.Now()).differs(*w) {
			nudge(r.wake)
		}
		if r.former != nil && st.paused != nil { // a process with the former name may have come since, and lack the pause
			nudge(r.wake)
		}
		if run := st.running; run != nil && run.Who == s.cfg.Label && st.stopOf(run.name()) != nil {
			nudge(r.wake)
		}
		return nil
	})
}

// compare warns of processes with other jobs if there were none before.
func (s *Scheduler) compare(members []Member, before bool) bool {
	var others []string
	for _, m := range members {
		if m.Hash != s.hash {
			others = append(others, m.Label)
		}
	}
	if len(others) > 0 && !before {
		s.cfg.Logger.Warn("processes of this schedule have other jobs or settings", "schedule", s.cfg.Name, "processes", strings.Join(others, ", "))
	}
	return len(others) > 0
}

// checkClock warns when the clock of this process begins to be far from the server's: the process then
// runs ticks late, or waits for the server's clock.
func (s *Scheduler) checkClock(members []Member, before bool) bool {
	i := slices.IndexFunc(members, func(m Member) bool { return m.ID == s.id })
	wrong := i >= 0 && members[i].Ahead.Abs() > earlyMost
	if wrong && !before {
		s.cfg.Logger.Warn("the clock of this machine, or of the Redis server, is wrong", "schedule", s.cfg.Name, "ahead", members[i].Ahead)
	}
	return wrong
}

// members reports this process, unless id is "", and returns all reports. known is true if Redis knew
// this process before.
func (s *Scheduler) members(ctx context.Context, id, text string) (now time.Time, members []Member, known bool, err error) {
	reply, err := s.eval(ctx, memberScript, []string{membersKey(s.locks.Prefix(), s.cfg.Name)}, id, text, millis(forgotten))
	if err != nil {
		return now, nil, false, err
	}
	v, ok := reply.([]any)
	if !ok || len(v) != 3 {
		return now, nil, false, unexpected(reply)
	}
	list, _ := v[1].([]any)
	members = []Member{}
	for i := 0; i+1 < len(list); i += 2 {
		id, _ := list[i].(string)
		text, _ := list[i+1].(string)
		us, text, _ := strings.Cut(text, " ")
		var say saying
		if json.Unmarshal([]byte(text), &say) != nil {
			continue
		}
		members = append(members, Member{
			ID:    id,
			Label: say.Label,
			Since: time.UnixMicro(say.Since).UTC(),
			Seen:  time.UnixMicro(number(us)).UTC(),
			Hash:  say.Hash,
			Ahead: time.Duration(say.Now-number(us)) * time.Microsecond,

			Unable: say.Unable,
			zones:  say.Zones,
			rests:  say.Rests,
		})
	}
	slices.SortFunc(members, func(a, b Member) int { return cmp.Or(cmp.Compare(a.Label, b.Label), cmp.Compare(a.ID, b.ID)) })
	return time.UnixMicro(number(v[0])).UTC(), members, v[2] == int64(1), nil
}
