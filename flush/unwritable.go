package flush

import (
	"context"
	"maps"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/dialect"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
	"github.com/lockkeeper/lockkeeper/internal/flushstate"
)

// A config file can be deployed before its migration. The first change would pause the mapping, but a quiet job would
// look healthy until then. The active worker therefore probes its statements, and reports missing tables and columns. It
// only reports them: a pause would also delay the mappings that come after this one.
//
// Other rejections prove too little. For example, a statement may rely on a role that an earlier one switches to.

const (
	probeInterval    = 2 * time.Second  // the delay between two probes while something is missing
	maxProbeInterval = 15 * time.Minute // inconclusive probes back off to this
	probeTimeout     = 10 * time.Second // a probe takes many round trips
)

// watchUnwritable keeps Member.Unwritable up to date, until no mapping can lack a table or column, or ctx is canceled.
func (e *Engine) watchUnwritable(ctx context.Context) {
	if e.sink.tables == nil {
		return
	}

	rejections := make(map[string]string)
	unconfirmed := e.job.Routes
	for delay := probeInterval; ; delay = min(2*delay, maxProbeInterval) {
		var retry route.Routes
		for _, r := range unconfirmed {
			switch err := e.probeStatements(ctx, r); {
			case err == nil:
				delete(rejections, r.Name)
			case flushstate.IsMissingColumn(err.Error()), flushstate.IsMissingTable(err.Error()):
				rejections[r.Name] = err.Error()
				retry = append(retry, r)
			case e.sink.tables.Classify(err) == dialect.Transient: // an outage or a lock says nothing about the mapping
				retry = append(retry, r)
			default:
				delete(rejections, r.Name)
			}
		}
		e.reporter.update(func(me *Member) { me.Unwritable = maps.Clone(rejections) })

		if len(rejections) > 0 {
			delay = probeInterval
		}
		unconfirmed = retry
		if len(unconfirmed) == 0 || sleep(ctx, delay) != nil {
			return
		}
	}
}

func (e *Engine) probeStatements(ctx context.Context, r *route.Route) error {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	return e.sink.tables.ProbeStatements(ctx, r)
}
