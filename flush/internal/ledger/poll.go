package ledger

import (
	"context"
	"strings"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
)

// A worker reads the control hash about once a second, either in a pass or by polling between passes. The scanner learns of
// operator requests from those reads, so it doesn't need to poll.

var pollScript = loadScript("poll")

// requestFields have the requests that an idle worker has to answer.
var requestFields = []string{fieldNow, fieldStepDown, fieldScan, fieldChallenge}

// OperatorRequests returns a string that is never empty, and changes with each request that an idle worker has to answer.
func (c Control) OperatorRequests() string {
	return strings.Join(lists.Map(requestFields, func(name string) string { return c.fields[name] }), " ")
}

// ReadOperatorRequests returns Control.OperatorRequests without asking for the time.
func (l *Ledger) ReadOperatorRequests(ctx context.Context) (string, error) {
	pairs, err := l.redis.Eval(ctx, pollScript, []string{l.keys.Control})
	if err != nil {
		return "", err
	}
	return l.rememberControl(parseControl(nil, pairs)).OperatorRequests(), nil
}

// seenRequests is the result of the last read of the control hash.
type seenRequests struct {
	text string
	at   time.Time
}

func (l *Ledger) signalNewRequests(c Control) {
	current := &seenRequests{text: c.OperatorRequests(), at: time.Now()}
	previous := l.seenRequests.Swap(current)
	if previous == nil || previous.text == current.text {
		return
	}
	select {
	case l.newRequests <- struct{}{}:
	default: // a signal is already pending
	}
}

// NewRequests returns a channel that is signaled when any read finds a new request. It supports one receiver.
func (l *Ledger) NewRequests() <-chan struct{} { return l.newRequests }

// HasOnlyRequestsOf reports whether a read within the last maxAge has found the same requests as c has.
func (l *Ledger) HasOnlyRequestsOf(c Control, maxAge time.Duration) bool {
	seen := l.seenRequests.Load()
	if c.fields == nil || seen == nil {
		return false
	}
	return seen.text == c.OperatorRequests() && time.Since(seen.at) < maxAge
}
