package jobstore

import (
	"encoding/json"
	"strings"
	"time"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/internal/redis/script"
)

// A Kind says what started a run.
type Kind string

// The kinds of runs, as the scripts name them.
const (
	Tick    Kind = "tick"
	Trigger Kind = "trigger"
)

// A RunName identifies a run across all of its attempts.
type RunName struct {
	Kind   Kind
	Number int64 // Unix milliseconds for a tick, and microseconds for a trigger
}

// Scheduled returns the time of the tick or the request.
func (n RunName) Scheduled() time.Time {
	if n.Kind == Trigger {
		return time.UnixMicro(n.Number).UTC()
	}

	return time.UnixMilli(n.Number).UTC()
}

// TickMillis returns the time of a tick, or zero for any other run.
func (n RunName) TickMillis() Millis {
	if n.Kind != Tick {
		return 0
	}

	return Millis(n.Number)
}

// An Attempt identifies one attempt of a run. The zero value means no attempt.
type Attempt struct {
	Fence lockkeeper.Fence // the fencing token with which it was claimed
	RunName
}

// IsZero reports whether a stands for no attempt.
func (a Attempt) IsZero() bool { return a == Attempt{} }

// parseAttempt parses the prefix FENCE KIND NUMBER.
func parseAttempt(text string) Attempt {
	part := strings.Fields(text)
	if len(part) < 3 {
		return Attempt{}
	}

	return Attempt{lockkeeper.Fence(number(part[0])), RunName{Kind(part[1]), number(part[2])}}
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

// A runFormat is the layout of a stored run. Its value is the number of fields.
type runFormat int

const (
	runningFormat runFormat = 5 // FENCE KIND NUMBER STARTED WHO
	historyFormat runFormat = 7 // FENCE KIND NUMBER STARTED ENDED OUTCOME WHO, with the error on the following lines
)

// parseRun parses a stored run. It returns nil if the text is malformed.
func parseRun(text string, format runFormat) *Run {
	n := int(format)
	head, problem, _ := strings.Cut(text, "\n")
	part := strings.SplitN(head, " ", n)
	if len(part) != n {
		return nil
	}

	run := &Run{Attempt: parseAttempt(head), ID: part[3], Started: time.UnixMicro(number(part[3])).UTC(), Who: part[n-1], Error: problem}
	if format == historyFormat {
		run.Ended = time.UnixMicro(number(part[4])).UTC()
		run.Outcome = part[5]
	}

	return run
}

// A Pause records who paused a job, when and why.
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

// A Request is a manual trigger for one run.
type Request struct {
	Reason string    `json:"reason,omitempty"`
	By     string    `json:"by,omitempty"`
	At     time.Time `json:"at"`
}

// Name returns the name of the run that the request asks for.
func (r *Request) Name() RunName { return RunName{Trigger, r.At.UnixMicro()} }

// parseRequest parses US JSON. It returns nil if the text is malformed.
func parseRequest(text string) *Request {
	us, rest, _ := strings.Cut(text, " ")
	r := &Request{}
	if number(us) == 0 || json.Unmarshal([]byte(rest), r) != nil {
		return nil
	}

	r.At = time.UnixMicro(number(us)).UTC() // on the Redis clock
	return r
}

// A Stop is an operator's request to stop a run.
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

// A Holder identifies the scheduler that holds a job's lock. It is zero if another program set the lock key.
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

// Owns reports whether a run belongs to this lease rather than an earlier one. It also compares start times, because a
// run can raise its lease's fencing token.
func (h *Holder) Owns(run *Run) bool {
	return h != nil && h.Fence > 0 && (run.Fence >= h.Fence || !run.Started.Before(h.Since))
}
