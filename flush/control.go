package flush

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
)

// A Pause says that a job, or the mapping of a table, is paused.
type Pause struct {
	Table  string    `json:"table,omitempty"` // "" is the whole job
	Reason string    `json:"reason"`
	By     string    `json:"by,omitempty"`
	Since  time.Time `json:"since"`

	// Auto means that the active process has paused the mapping, because its table can't
	// be written to, or too many of its keys would have been parked.
	Auto bool `json:"auto,omitempty"`

	// Retries means that the active process tries again by itself from time to time.
	Retries bool `json:"retries,omitempty"`

	// ChangesMeaning means that the mapping would change what its keys mean: whether they hold increments or totals, which
	// job takes them, or whether their rows are deleted with them. It also stands for a first pass that would delete most rows
	// of a table, see Mapping.Missing. Engine.Resume accepts the change that Reason describes.
	ChangesMeaning bool `json:"changes_meaning,omitempty"`
}

// exportPauses returns pauses in the order of their names, that of the job first.
func exportPauses(stored map[string]ledger.Pause) []Pause {
	return lists.Map(slices.Sorted(maps.Keys(stored)), func(name string) Pause {
		p := stored[name]
		return Pause{Table: name, Reason: p.Reason, By: p.By, Since: p.Since, Auto: p.Auto || p.Change != "", Retries: p.Retries, ChangesMeaning: p.Change != ""}
	})
}

// PreviewPauses returns the pauses that a worker with these mappings would set because they change what their keys mean,
// see Pause.ChangesMeaning. It writes nothing, and needs no database. Only with the sink of NewSQL does it find a mapping
// whose first pass would delete most rows, or erase a column.
func (e *Engine) PreviewPauses(ctx context.Context) ([]Pause, error) {
	return e.previewPauses(ctx, e.sink)
}

func (e *Engine) previewPauses(ctx context.Context, db resolvedSink) ([]Pause, error) {
	c, err := e.job.Ledger.ReadControl(ctx)
	if err != nil {
		return nil, err
	}
	pauses, err := e.newReviewer(db).Preview(ctx, c)
	return exportPauses(pauses), err
}

// Pause pauses the job, or the mappings with a name or table, until Resume. The active process stays active, and
// notices the pause within a second. Marks are kept.
func (e *Engine) Pause(ctx context.Context, p Pause) error {
	routes, err := e.job.Routes.Named(p.Table)
	if err != nil {
		return err
	}
	if p.Since.IsZero() {
		p.Since = time.Now()
	}
	stored := ledger.Pause{Table: p.Table, Reason: p.Reason, By: p.By, Since: p.Since, Auto: p.Auto, Retries: p.Retries}
	if p.Table == "" {
		return e.job.Ledger.Pause(ctx, "", stored)
	}
	for _, r := range routes {
		err = errors.Join(err, e.job.Ledger.Pause(ctx, r.Name, stored))
	}
	return err
}

// Resume ends the pause of the job (""), or of one table's mapping. It changes nothing if
// there is no pause. The table may also be a paused one that no mapping has any more. Resume does not
// end a halt, see ErrEmptied. It accepts the change that a pause with ChangesMeaning describes, and no other one.
func (e *Engine) Resume(ctx context.Context, table string) error {
	if table == "" {
		return e.job.Ledger.ResumeJob(ctx)
	}
	routes, unknown := e.job.Routes.Named(table)
	if unknown != nil {
		if c, err := e.job.Ledger.ReadControl(ctx); err != nil || !c.IsTablePaused(table) {
			return cmp.Or(err, unknown)
		}
	}
	names := slices.Compact(append(routes.Names(), table))
	return errors.Join(lists.Map(names, func(name string) error { return e.job.Ledger.ResumeTable(ctx, name) })...)
}

// Now asks the active process for a pass at once. It is for jobs with long intervals.
func (e *Engine) Now(ctx context.Context) error {
	return e.job.Ledger.RequestPass(ctx)
}

// StepDown asks the active process with this epoch to hand over to a standby.
func (e *Engine) StepDown(ctx context.Context, epoch int64) error {
	return e.job.Ledger.RequestStepDown(ctx, epoch)
}

// AcceptEmpty ends the halt of a job whose data Redis has lost, in whole or since some time, also before a worker has
// noticed the loss. From now on, the keys that the application writes replace their rows. A load that runs ends with an error.
func (e *Engine) AcceptEmpty(ctx context.Context) error {
	_, err := e.job.Ledger.AcceptLoss(ctx, true)
	return err
}

// AcceptRestored lets a job take again after ErrRestored. Entries that are back in their keys are written once more,
// and those that the database has lost stay lost. Entries that were on their way are written, or parked if the
// database may have them. If Redis has gone back in time, it also does the work of AcceptEmpty.
func (e *Engine) AcceptRestored(ctx context.Context) error { return e.job.Ledger.AcceptRestored(ctx) }
