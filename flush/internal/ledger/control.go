package ledger

import (
	"context"
	"strconv"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/script"
)

// Control is a snapshot of the control hash, which holds a job's state: its database, pauses, halts and
// operator requests. control_fields.go lists the fields.
//
// Copies of a Control share one map. The methods that modify it, such as raiseField, send nothing to Redis:
// they are for the edit functions of Ledger.update, which stores the result.
type Control struct {
	fields map[string]string
	now    int64 // the time of the server, in microseconds
}

// ReadAt returns when the hash was read, by the server's clock.
func (c Control) ReadAt() time.Time { return time.UnixMicro(c.now).UTC() }

// hasDatabase reports whether a worker has recorded its database. If not, the job has never run or Redis has
// lost the hash.
func (c Control) hasDatabase() bool { return c.Database() != "" }

// raiseField sets a field to the server's time in microseconds, or to its value plus one if that is higher.
// Unlike a plain counter, the value grows even if Redis lost the last one.
func (c Control) raiseField(field string) {
	previous := script.Number(c.fields[field])
	c.fields[field] = strconv.FormatInt(max(c.now, previous+1), 10)
}

// ReadControl reads the control hash.
func (l *Ledger) ReadControl(ctx context.Context) (Control, error) {
	// A compare-and-set that expects nothing and changes nothing just returns the hash.
	c, _, err := l.swapFields(ctx, nil, nil)
	return c, err
}

// parseControl reads the replies of TIME and HGETALL, as the scripts return them.
func parseControl(timeReply, hashReply any) Control {
	pairs, _ := hashReply.([]any)
	fields := make(map[string]string, len(pairs)/2)
	for i := 0; i+1 < len(pairs); i += 2 {
		name, _ := pairs[i].(string)
		value, _ := pairs[i+1].(string)
		fields[name] = value
	}
	return Control{fields: fields, now: script.Number(timeReply)}
}

// rememberControl keeps a fresh snapshot for recovery in case Redis loses the hash, and signals any new
// operator requests in it. It returns c unchanged.
func (l *Ledger) rememberControl(c Control) Control {
	if c.hasDatabase() {
		l.lastControl.Store(&c)
	}
	l.signalNewRequests(c)
	return c
}
