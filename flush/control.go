package flush

import (
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
)

// A Pause describes a paused job or mapping.
type Pause struct {
	Table  string    `json:"table,omitempty"` // empty for the whole job
	Reason string    `json:"reason"`
	By     string    `json:"by,omitempty"`
	Since  time.Time `json:"since"`

	// Auto reports that the active worker paused the mapping, because its table isn't writable or too many of its
	// keys would have been parked.
	Auto bool `json:"auto,omitempty"`

	// Retries reports that the active worker periodically retries the mapping.
	Retries bool `json:"retries,omitempty"`

	// ChangesMeaning reports that the mapping is waiting for confirmation of the change described in Reason. Call
	// Engine.Resume to confirm it. Confirmation is needed if the mapping would:
	//
	//   - treat deltas as running totals, or the reverse
	//   - change which job consumes the Redis keys
	//   - change whether rows are deleted with their Redis keys
	//   - delete most of a table's rows in its first pass (see Mapping.Missing)
	ChangesMeaning bool `json:"changes_meaning,omitempty"`

	// Owner is set if the mapping is paused because a job with another prefix and database consumed its Redis keys
	// first. Forgetting that job ends the pause; see [Engine.Forget].
	Owner Owner `json:"owner,omitzero"`
}

// An Owner is the job that the Redis keys of a paused mapping belong to.
type Owner struct {
	Job    string `json:"job"`
	Prefix string `json:"prefix"` // empty for [lockkeeper.NoPrefix]
}

// exportPauses returns the pauses sorted by name, so the job's own pause comes first.
func exportPauses(stored map[string]ledger.Pause) []Pause {
	var pauses []Pause
	for _, name := range slices.Sorted(maps.Keys(stored)) {
		p := stored[name]

		// Change identifies the config change that awaits confirmation. A worker sets such a pause, but stores it
		// without Auto, because any config change ends an automatic pause.
		changesMeaning := p.Change != ""
		pauses = append(pauses, Pause{
			Table:          name,
			Reason:         p.Reason,
			By:             p.By,
			Since:          p.Since,
			Auto:           p.Auto || changesMeaning,
			Retries:        p.Retries,
			ChangesMeaning: changesMeaning,
			Owner:          Owner{Job: p.Owner.Job, Prefix: p.Owner.Prefix},
		})
	}
	return pauses
}

// PreviewPauses returns the pauses that a worker with this engine's mappings would set to request confirmation; see
// Pause.ChangesMeaning. It is read-only.
//
// It works without a database, but needs a sink from [NewSQL] to detect a first pass that would delete most rows or
// erase a column.
//
// PreviewPauses serves the lockkeeper command, and is not a stable API.
func (e *Engine) PreviewPauses(ctx context.Context) ([]Pause, error) {
	return e.previewPauses(ctx, e.sink)
}

// previewPauses takes the database as a parameter, because Plan supplies its own.
func (e *Engine) previewPauses(ctx context.Context, db resolvedSink) ([]Pause, error) {
	c, err := e.job.Ledger.ReadControl(ctx)
	if err != nil {
		return nil, err
	}
	pauses, err := e.newReviewer(db).Preview(ctx, c)
	return exportPauses(pauses), err
}

// Pause suspends flushing until [Engine.Resume] is called. It pauses the mappings whose name or table is p.Table,
// or the whole job if p.Table is empty. The active worker notices within a second and remains active. Dirty keys
// stay marked.
func (e *Engine) Pause(ctx context.Context, p Pause) error {
	return e.job.Pause(ctx, ledger.Pause{
		Table:   p.Table,
		Reason:  p.Reason,
		By:      p.By,
		Since:   p.Since,
		Auto:    p.Auto,
		Retries: p.Retries,
	})
}

// Resume resumes the mapping for table, or the job if table is empty. It does nothing if there is no such pause. It
// also accepts a paused table whose mapping has been removed.
//
// Resuming a pause that has ChangesMeaning set confirms only the change that this pause describes. Resume does not
// end a halt; see [ErrEmptied].
func (e *Engine) Resume(ctx context.Context, table string) error {
	if table == "" {
		return e.job.Ledger.ResumeJob(ctx)
	}

	names, err := e.mappingsToResume(ctx, table)
	if err != nil {
		return err
	}
	errs := lists.Map(names, func(name string) error { return e.job.Ledger.ResumeMapping(ctx, name) })
	return errors.Join(errs...)
}

// mappingsToResume returns the mapping names under which pauses of table may be stored. They include table
// itself, because a mapping with that name may have been removed while it was paused.
func (e *Engine) mappingsToResume(ctx context.Context, table string) ([]string, error) {
	routes, unknownErr := e.job.Routes.Named(table)
	if unknownErr == nil {
		names := append(routes.Names(), table)
		return slices.Compact(names), nil
	}

	control, err := e.job.Ledger.ReadControl(ctx)
	if err != nil {
		return nil, err
	}
	if !control.IsMappingPaused(table) {
		return nil, unknownErr
	}
	return []string{table}, nil
}

// Now asks the active worker to start a pass immediately, which is useful for jobs with a long interval.
func (e *Engine) Now(ctx context.Context) error {
	return e.job.Ledger.RequestPass(ctx)
}

// StepDown asks the active worker with the given epoch to hand over to a standby.
func (e *Engine) StepDown(ctx context.Context, epoch int64) error {
	return e.job.Ledger.RequestStepDown(ctx, epoch)
}

// AcceptEmpty resumes a job that halted because Redis lost all its data or its recent writes. Any key that the
// application then writes overwrites its rows.
//
// It can be called before a worker has detected the loss. A running [Engine.Load] fails with an error.
func (e *Engine) AcceptEmpty(ctx context.Context) error {
	const isByOperator = true
	_, err := e.job.Ledger.AcceptLoss(ctx, isByOperator)
	return err
}

// AcceptRestored resumes Take mappings after [ErrRestored], with these consequences:
//
//   - Entries that have reappeared in their Redis keys are written a second time.
//   - Entries that the database lost are not recovered.
//   - In-flight entries are written, or parked if the database may already contain them.
//
// If it was Redis that was restored, the call also has the effect of [Engine.AcceptEmpty].
func (e *Engine) AcceptRestored(ctx context.Context) error { return e.job.Ledger.AcceptRestored(ctx) }
