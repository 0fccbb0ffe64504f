package ledger

import (
	"context"
	"strconv"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/script"
)

// The control hash holds a job's state: its database, pauses, halts and operator requests. This file defines its fields,
// and reads and updates it atomically.

// Control is a snapshot of the control hash.
type Control struct {
	fields map[string]string
	now    int64 // the time of the server, in microseconds
}

// ReadAt returns when the hash was read, by the server's clock.
func (c Control) ReadAt() time.Time { return time.UnixMicro(c.now).UTC() }

// hasDatabase reports whether a worker has recorded its database. If not, the job has never run or Redis has lost the hash.
func (c Control) hasDatabase() bool { return c.Database() != "" }

// raiseField increases a numeric field. It uses the server's clock, so the value grows even if Redis lost the last one.
func (c Control) raiseField(field string) {
	c.fields[field] = strconv.FormatInt(max(c.now, script.Number(c.fields[field])+1), 10)
}

// ReadControl reads the control hash.
func (l *Ledger) ReadControl(ctx context.Context) (Control, error) {
	c, _, err := l.swapFields(ctx, nil, nil)
	return c, err
}

// parseControl reads the replies of TIME and HGETALL, as the scripts return them.
func parseControl(now, pairs any) Control {
	list, _ := pairs.([]any)
	c := Control{fields: make(map[string]string, len(list)/2), now: script.Number(now)}
	for i := 0; i+1 < len(list); i += 2 {
		name, _ := list[i].(string)
		c.fields[name], _ = list[i+1].(string)
	}
	return c
}

// rememberControl keeps a fresh snapshot for recovery in case Redis loses the hash, and signals any new operator requests
// in it. It returns c unchanged.
func (l *Ledger) rememberControl(c Control) Control {
	if c.hasDatabase() {
		l.lastControl.Store(&c)
	}
	l.signalNewRequests(c)
	return c
}
