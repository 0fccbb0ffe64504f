package diagnose

import (
	"context"

	"github.com/lockkeeper/lockkeeper/flush/internal/route"
	"github.com/lockkeeper/lockkeeper/internal/flushstate"
)

// CheckSchema reports the tables that don't suit their mappings. It ignores a table that doesn't exist.
func (d *Diagnosis) CheckSchema(ctx context.Context) {
	for _, r := range d.Job.Routes {
		if !r.IsCustom() {
			d.skip("the check of the table "+r.Table.Name, d.checkTable(ctx, r))
		}
	}

	losses, err := d.Sink.CollectStatementLosses(ctx)
	d.skip("the check of the custom SQL", err)
	for _, loss := range losses {
		d.Findings = append(d.Findings, flushstate.Finding{Kind: flushstate.KindSchema, Problem: loss})
	}
}

func (d *Diagnosis) checkTable(ctx context.Context, r *route.Route) error {
	effects, err := d.Sink.Tables.SideEffects(ctx, d.Sink.DB, r.Table)
	if err != nil {
		return err
	}
	for _, effect := range effects {
		d.add(r, flushstate.KindSchema, effect)
	}

	// These are notes, because they matter only for values that the application may never write.
	losses, err := d.Sink.Tables.Losses(ctx, d.Sink.DB, r.Table)
	for _, loss := range losses {
		d.add(r, flushstate.KindSchema, flushstate.Finding{Problem: loss})
	}
	return err
}
