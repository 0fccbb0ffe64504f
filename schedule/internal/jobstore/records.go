package jobstore

import (
	"encoding/json"
	"strings"
	"time"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/internal/script"
)

// A Kind says why a run takes place.
type Kind string

// The kinds of runs, as the scripts name them.
const (
	Tick    Kind = "tick"
	Trigger Kind = "trigger"
)

// A RunName is what all attempts of a run have in common.
type RunName struct {
	Kind   Kind
	Number int64 // of a tick, its time in ms; of a request, its time in us
}

// Scheduled returns the time of the tick or the request.
func (n RunName) Scheduled() time.Time {
	if n.Kind == Trigger {
		return time.UnixMicro(n.Number).UTC()
	}
	return time.UnixMilli(n.Number).UTC()
}

// An Attempt names one attempt of a run. The zero value is none.
type Attempt struct {
	Fence lockkeeper.Fence // of the lease that claimed it
	RunName
}

// parseAttempt reads a text that begins with FENCE KIND NUMBER.
func parseAttempt(text string) Attempt {
	part := strings.Fields(text)
	if len(part) < 3 {
		return Attempt{}
	}
	return Attempt{lockkeeper.Fence(number(part[0])), RunName{Kind(part[1]), number(part[2])}}
}

// tick returns the attempt's tick in ms, or 0.
func (a Attempt) tick() int64 {
	if a.Kind != Tick {
		return 0
	}
	return a.Number
}

// A Run is an attempt in progress, or in the history.
type Run struct {
	Attempt
	ID             string
	Started, Ended time.Time
	Who            string
	Outcome, Error string
}

// formatRunning returns a run in progress as the scripts write it, and "" for nil.
func formatRunning(r *Run) string {
	if r == nil {
		return ""
	}
	return strings.Join([]string{r.Fence.String(), string(r.Kind), digits(r.Number), r.ID, r.Who}, " ")
}

// parseRun reads a run as the scripts write it: FENCE KIND NUMBER STARTED WHO. A run that has ended is
// FENCE KIND NUMBER STARTED ENDED OUTCOME WHO, with the error on the next lines.
func parseRun(text string, ended bool) *Run {
	n := 5
	if ended {
		n = 7
	}
	head, problem, _ := strings.Cut(text, "\n")
	part := strings.SplitN(head, " ", n)
	if len(part) != n {
		return nil
	}
	run := &Run{Attempt: parseAttempt(head), ID: part[3], Started: time.UnixMicro(number(part[3])).UTC(), Who: part[n-1], Error: problem}
	if ended {
		run.Ended = time.UnixMicro(number(part[4])).UTC()
		run.Outcome = part[5]
	}
	return run
}

// A Pause stops the ticks of a job.
type Pause struct {
	Reason string    `json:"reason,omitempty"`
	By     string    `json:"by,omitempty"`
	Since  time.Time `json:"since"`
}

func parsePause(text string) *Pause {
	p := &Pause{}
	if json.Unmarshal([]byte(text), p) != nil {
		p.Reason = text // an operator set it by hand
	}
	return p
}

// A Request asks for one run of a job.
type Request struct {
	Reason string    `json:"reason,omitempty"`
	By     string    `json:"by,omitempty"`
	At     time.Time `json:"at"`
}

// Name returns the name of the run that the request asks for.
func (r *Request) Name() RunName { return RunName{Trigger, r.At.UnixMicro()} }

// parseRequest reads a request; nil if the text is not one.
func parseRequest(text string) *Request {
	us, rest, _ := strings.Cut(text, " ")
	r := &Request{}
	if err := json.Unmarshal([]byte(rest), r); err != nil {
		return nil
	}
	if number(us) == 0 {
		return nil
	}
	r.At = time.UnixMicro(number(us)).UTC() // by the server's clock
	return r
}

// A Stop asks the process that has a run to end it.
type Stop struct {
	Reason string    `json:"reason,omitempty"`
	By     string    `json:"by,omitempty"`
	At     time.Time `json:"at,omitzero"`
}

// parseStop reads KIND NUMBER US JSON, and ignores the line after it. It returns nil for any other text.
func parseStop(text string) (RunName, *Stop) {
	text, _, _ = strings.Cut(text, "\n")
	part := strings.SplitN(text, " ", 4)
	if len(part) != 4 {
		return RunName{}, nil
	}
	stop := &Stop{}
	if err := json.Unmarshal([]byte(part[3]), stop); err != nil {
		return RunName{}, nil
	}
	stop.At = time.UnixMicro(number(part[2])).UTC()
	return RunName{Kind(part[0]), number(part[1])}, stop
}

// A Holder is the process that has the lock of a job. It is zero if the lock's value is not Lockkeeper's.
type Holder struct {
	Who   string
	Fence lockkeeper.Fence
	Since time.Time
}

// holderOf reads the value of a lock.
func holderOf(value string) *Holder {
	v, ours := script.ParseValue(value)
	if !ours {
		return &Holder{}
	}
	return &Holder{Who: v.Label, Fence: lockkeeper.Fence(v.Fence), Since: time.UnixMicro(v.Since).UTC()}
}

// Has reports whether a run belongs to this lease, and not to an earlier one. The fence of a lease can be
// raised during a run.
func (h *Holder) Has(run *Run) bool {
	return h != nil && h.Fence > 0 && (run.Fence >= h.Fence || !run.Started.Before(h.Since))
}
