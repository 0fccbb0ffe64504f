package flush

import (
	"context"
	"maps"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/dialect"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
)

// A config file can be deployed before its migration. The first change would pause the mapping, but a quiet job would
// look healthy until then. The active worker therefore probes its statements, and reports those that the database
// rejects. It only reports them: a pause would also hold up the mappings that come after this one.
//
// A probe can reject a mapping that works, for example one whose first statement switches to a role with more
// privileges. A successful write therefore overrules it.

const (
	probeInterval = 2 * time.Second  // the delay between two probes of a mapping
	probeTimeout  = 10 * time.Second // a probe takes many round trips
)

// watchUnwritable keeps Member.Unwritable up to date, until each mapping has written a row or passed a probe, or ctx
// is canceled.
func (e *Engine) watchUnwritable(ctx context.Context, session *Session) {
	if e.sink.tables == nil {
		return
	}

	rejections := make(map[string]string)
	unconfirmed := e.job.Routes
	for {
		var failed route.Routes
		for _, r := range unconfirmed {
			var err error
			if !session.worker.HasWritten(r) {
				err = e.probeStatements(ctx, r)
			}
			if err == nil {
				delete(rejections, r.Name)
				continue
			}

			failed = append(failed, r)
			if e.sink.tables.Classify(err) == dialect.BadSchema { // an outage or a lock says nothing about the mapping
				rejections[r.Name] = err.Error()
			}
		}
		e.reporter.update(func(me *Member) { me.Unwritable = maps.Clone(rejections) })

		unconfirmed = failed
		if len(unconfirmed) == 0 || sleep(ctx, probeInterval) != nil {
			return
		}
	}
}

func (e *Engine) probeStatements(ctx context.Context, r *route.Route) error {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	return e.sink.tables.ProbeStatements(ctx, r)
}
