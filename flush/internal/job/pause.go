package job

import (
	"context"
	"errors"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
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

	var errs []error
	for _, r := range routes {
		errs = append(errs, j.Ledger.Pause(ctx, r.Name, p))
	}
	return errors.Join(errs...)
}
