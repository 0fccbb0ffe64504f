package job

import (
	"context"
	"errors"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
)

// Pause pauses the mappings whose name or table is p.Table, or the whole job if p.Table is empty. p.Since
// defaults to the current time.
func (j *Job) Pause(ctx context.Context, p ledger.Pause) error {
	routes, err := j.Routes.Named(p.Table)
	if err != nil {
		return err
	}
	if p.Since.IsZero() {
		p.Since = time.Now()
	}

	const wholeJob = ""
	if p.Table == wholeJob {
		return j.Ledger.Pause(ctx, wholeJob, p)
	}

	errs := lists.Map(routes, func(r *route.Route) error { return j.Ledger.Pause(ctx, r.Name, p) })
	return errors.Join(errs...)
}
