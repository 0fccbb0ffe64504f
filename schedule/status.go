package schedule

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/schedule/internal/jobstore"
)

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
	roster, err := s.store.Members(ctx)
	if err != nil {
		return Status{}, err
	}
	status := Status{Schedule: s.cfg.Name, Time: roster.Now, Members: []Member{}}
	for _, m := range roster.Members {
		status.Members = append(status.Members, Member{
			ID:     m.ID,
			Label:  m.Label,
			Since:  time.UnixMicro(m.Since).UTC(),
			Seen:   time.UnixMicro(m.Seen).UTC(),
			Hash:   m.Hash,
			Ahead:  m.Ahead(),
			Unable: m.Unable,
		})
	}
	set := s.set.Load()
	hash := set.hash
	if s.observes && len(status.Members) > 0 { // an observer has no jobs to compare
		hash = slices.MaxFunc(status.Members, func(a, b Member) int { return a.Since.Compare(b.Since) }).Hash
	}
	for i := range status.Members {
		m := &status.Members[i]
		m.Differs = len(set.runners) > 0 && m.Hash != hash
		status.Differs = status.Differs || m.Differs
	}
	status.Jobs = make([]JobStatus, len(set.runners))
	err = s.forEach(set.runners, func(i int, r *runner) (err error) {
		status.Jobs[i], err = r.status(ctx, roster.Members)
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
		if err != nil || len(found.Runs) == 0 {
			return all, err
		}
		runs := make([]Run, len(found.Runs))
		for i := range runs {
			runs[i] = *runOf(job, &found.Runs[i])
		}
		// A run that ends between two requests shifts the list, so some runs come twice.
		before := all[max(0, len(all)-mostRead):]
		runs = slices.DeleteFunc(runs, func(run Run) bool { return slices.Contains(before, run) })
		all = append(all, runs[:min(len(runs), n-len(all))]...)
	}
	return all, nil
}

func (r *runner) status(ctx context.Context, members []jobstore.Member) (JobStatus, error) {
	found, err := r.look(ctx, 1, 0)
	if err != nil {
		return JobStatus{}, err
	}
	st, holder := found.State, found.Holder
	if r.When == nil { // an observer has only the name
		r = r.observed(found, members)
	}
	j := JobStatus{
		Name: r.Name, When: r.When.String(), Words: inWords(r.When), Leader: r.Leader,
		Paused: (*Pause)(st.Paused), Request: (*Request)(st.Request), Holder: (*Holder)(holder), Succeeded: runOf(r.Name, found.Succeeded), Seen: found.Seen,
	}
	if len(found.Runs) > 0 {
		j.Latest = runOf(r.Name, &found.Runs[0])
	}
	if st.Running != nil && holder.Has(st.Running) {
		j.Running = runOf(r.Name, st.Running)
		j.Overruns = !r.lastButOne(st.Running.Started, time.UnixMicro(st.Now)).IsZero()
	} else {
		j.Interrupted = runOf(r.Name, st.Running)
	}
	j.Due = r.due(&j, st)
	if j.Latest != nil && j.Latest.Fence == st.Retry.Fence && holder.Has(&found.Runs[0]) { // else its process has died
		j.Retry = st.Retry.At
	}
	if j.IsRepeated() {
		j.EarlierFailure = runOf(r.Name, found.Failed)
	}
	if st.Running != nil {
		j.Stop = (*Stop)(st.StopOf(st.Running.RunName))
	}
	j.Unstoppable = j.Current() != nil && j.Current().Fence != st.Stoppable
	ranBy := "another machine"
	if j.Latest != nil && j.Latest.Scheduled.UnixMilli() == st.Mark.Tick {
		ranBy = j.Latest.Who
	}
	views, unseen := r.views(members, st)
	instants := r.instants(time.UnixMicro(st.Now), views, unseen, st, ranBy)
	if instants != nil {
		j.Instants = &instants
	}
	st.Request = nil
	if st.Last == 0 { // no process has joined the job yet
		st.Last = st.Now / 1000
	}
	j.Next = r.nextTick(time.UnixMicro(st.Now), views, st)
	return j, nil
}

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
}

// due returns the tick before the last one, or zero. Ticks during a run don't count, unless the run takes
// three times as long as the last successful one. With a MinHold, the two ticks are at least that far
// apart.
func (j *Job) due(s *JobStatus, st jobstore.State) time.Time {
	from, now := max(st.New, st.Since, st.Back), time.UnixMicro(st.Now)
	if s.Paused != nil || from == 0 {
		return time.Time{}
	}
	since := time.UnixMilli(from)
	if run := s.Running; run != nil && (s.Succeeded == nil || now.Sub(run.Started) < 3*s.Succeeded.Ended.Sub(s.Succeeded.Started)) {
		now = run.Started
	}
	due := j.lastButOne(since, now)
	if due.IsZero() {
		return due
	}
	return due.UTC()
}

// lastButOne returns the tick before the last one in a period, or zero.
func (j *Job) lastButOne(since, now time.Time) time.Time {
	last := latest(j.When, since, now)
	if last.IsZero() {
		return last
	}
	return latest(j.When, since, last.Add(-max(time.Millisecond, j.MinHold)))
}

// observed returns the job as described by Redis and by the processes that run it.
func (r *runner) observed(found jobstore.Look, members []jobstore.Member) *runner {
	told := r.told.Load()
	if told == nil || (*told).String() != found.When {
		when := parseWhen(found.When)
		told = &when
		r.told.Store(told)
	}
	j := Job{Name: r.Name, When: *told, Leader: found.Holder != nil && found.Running == nil && found.Retry.At.IsZero()}
	for _, m := range members {
		j.MinHold = max(j.MinHold, time.Duration(m.Rests[r.Name])*time.Millisecond)
	}
	return &runner{Job: j, shared: r.shared}
}
