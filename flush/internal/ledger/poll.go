package ledger

import (
	"context"
	"strings"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
)

// The passes of a worker, or its polls between two passes, read the control hash about once a second. Its scans learn of
// the requests of operators from these reads, and so need no poll of their own.

var pollScript = loadScript("poll")

// requestFields have the requests that an idle worker has to answer.
var requestFields = []string{fieldNow, fieldStepDown, fieldScan, fieldChallenge}

// OperatorRequests returns a text that is never empty, and changes with each request that an idle worker has to answer.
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

func (l *Ledger) noteRequests(c Control) {
	now := &seenRequests{c.OperatorRequests(), time.Now()}
	if before := l.seenRequests.Swap(now); before != nil && before.text != now.text {
		select {
		case l.newRequests <- struct{}{}:
		default: // the last signal is still there
		}
	}
}

// NewRequests returns a channel with a signal after any read has found a new request. It is for one receiver.
func (l *Ledger) NewRequests() <-chan struct{} { return l.newRequests }

// HasOnlyRequestsOf reports whether a read within the last maxAge has found the same requests as c has.
func (l *Ledger) HasOnlyRequestsOf(c Control, maxAge time.Duration) bool {
	seen := l.seenRequests.Load()
	return c.fields != nil && seen != nil && seen.text == c.OperatorRequests() && time.Since(seen.at) < maxAge
}
