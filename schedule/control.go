package schedule

import (
	"context"
	"encoding/json"
	"strings"
	"time"
)

// A Pause stops the ticks of a job.
type Pause struct {
	Reason string    `json:"reason,omitempty"`
	By     string    `json:"by,omitempty"`
	Since  time.Time `json:"since"`
}

// A Request asks for one run of a job, in addition to its ticks.
type Request struct {
	Reason string    `json:"reason,omitempty"`
	By     string    `json:"by,omitempty"`
	At     time.Time `json:"at"`

	number int64
}

// Trigger asks for one run of a job as soon as possible, even if the job is paused. It does not wait for
// the run. The process that runs the job hears of the request at once, or within seconds, and keeps
// MinHold. The run happens at most once: if its process dies during the run, it is not repeated. Of
// several requests that no process has taken yet, only the latest counts. Trigger returns the time of the
// request by the server's clock, which is the run's Scheduled.
func (s *Scheduler) Trigger(ctx context.Context, job string, r Request) (time.Time, error) {
	return s.control(ctx, job, "trigger", r)
}

// Pause stops the ticks of a job on all machines, within seconds, until Resume. A run in progress
// continues. Redis forgets a pause if no process has run the schedule for 90 days.
func (s *Scheduler) Pause(ctx context.Context, job string, p Pause) error {
	if p.Since.IsZero() {
		p.Since = s.cfg.Now()
	}
	p.Since = p.Since.UTC().Truncate(time.Millisecond)
	_, err := s.control(ctx, job, "pause", p)
	return err
}

// Resume ends the pause of a job. Ticks during the pause are not caught up. Resuming a job that is not
// paused changes nothing.
func (s *Scheduler) Resume(ctx context.Context, job string) error {
	_, err := s.control(ctx, job, "resume", nil)
	return err
}

// Forget deletes what Redis has of the jobs of this scheduler: their ticks, pauses, requests, histories and output.
// It is for jobs that no process runs any more. A process that does run one reports the last tick that it
// knows, as after a loss of data. Locks that are held stay.
func (s *Scheduler) Forget(ctx context.Context) error {
	return s.forEach(s.jobs, func(_ int, r *runner) error {
		if err := s.DeleteOutput(ctx, r.Name); err != nil { // first: without its state, the job can't be found again
			return err
		}
		_, err := s.control(ctx, r.Name, "forget", nil)
		return err
	})
}

// control sends an operator's request, and returns its time by the server's clock.
func (s *Scheduler) control(ctx context.Context, job, verb string, what any) (at time.Time, err error) {
	r, err := s.findJob(job)
	if err != nil {
		return at, err
	}
	return r.control(ctx, verb, what)
}

func (r *runner) control(ctx context.Context, verb string, what any) (at time.Time, err error) {
	s, job := r.s, r.Name
	text, err := json.Marshal(what)
	if err != nil {
		return at, err
	}
	reply, err := s.eval(ctx, controlScript, []string{r.keys.state, r.keys.runs}, verb, string(text), channelOf(s.locks.Prefix(), s.cfg.Name), job, millis(stateLife))
	if err != nil {
		return at, err
	}
	return time.UnixMicro(number(reply)).UTC(), nil
}

func parsePause(text string) *Pause {
	p := &Pause{}
	if json.Unmarshal([]byte(text), p) != nil {
		p.Reason = text // an operator set it by hand
	}
	return p
}

// parseRequest reads a request; nil if the text is not one.
func parseRequest(text string) *Request {
	us, rest, _ := strings.Cut(text, " ")
	r := &Request{}
	if err := json.Unmarshal([]byte(rest), r); err != nil || number(us) == 0 {
		return nil
	}
	r.number = number(us)
	r.At = time.UnixMicro(r.number).UTC() // by the server's clock
	return r
}
