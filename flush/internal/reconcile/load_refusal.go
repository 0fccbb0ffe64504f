package reconcile

import (
	"context"
	"fmt"

	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
)

// A load has to reverse a mapping, which isn't always possible: the table may hold only part of a value, or may
// not show how the application formats a name. The load then refuses the whole mapping. A refusal is a
// sentence for the operator (Loaded.Refusal), and "" means that there is none.

// WhyUnloadable returns why the settings of a mapping rule out a load, or "". The load may find other
// reasons in the data.
func WhyUnloadable(all route.Routes, r *route.Route) string {
	// Each stored value must come from a single entry, so no mapping may share rows with r.
	neverShareRows := func(*route.Route) bool { return false }
	if why := whyNotSoleWriter(all, r, neverShareRows); why != "" {
		return why
	}
	if refusal := r.Mapper.CheckEncoding(); refusal != nil {
		return refusal.Error()
	}
	return ""
}

// findRefusal returns why the mapping's Redis keys can't be derived from its rows, or "" if they can.
func (t *tableLoader) findRefusal(ctx context.Context) (string, error) {
	if why := WhyUnloadable(t.Job.Routes, t.route); why != "" {
		return why, nil
	}

	why, err := t.findJSONPathRefusal(ctx)
	if why != "" || err != nil {
		return why, err
	}

	// With exact keys, each primary key has only one possible name in Redis.
	if t.route.Mapper.ExactKey {
		return "", nil
	}
	return t.findNameRefusal(ctx)
}

// findJSONPathRefusal refuses a mapping whose table holds only part of the JSON in a hash field.
//
// For example, a column reads data.sku. If that is the literal name of a hash field, the load can restore it. If it is
// a path into the field data = {"sku": 1, "qty": 2}, the load would lose qty.
func (t *tableLoader) findJSONPathRefusal(ctx context.Context) (string, error) {
	refusalIfPath := t.route.Mapper.CheckCarriersStored()
	if refusalIfPath == nil {
		// No field can be a path, or another column stores the whole JSON.
		return "", nil
	}

	// The config doesn't say which it is, but a worker records in the database when it reads a field as a path.
	isPath, err := t.Sink.Tables.HasOpenedFields(ctx, t.Sink.DB, t.route.Table)
	if err != nil {
		return "", err
	}
	if isPath {
		return refusalIfPath.Error(), nil
	}
	return "", t.warnIfPathsUnrecorded(ctx)
}

// warnIfPathsUnrecorded warns that treating data.sku as a literal name is a guess if the job has no checkpoint: a
// worker may never have recorded a path. It can't refuse, because the job may come from a release without JSON paths.
func (t *tableLoader) warnIfPathsUnrecorded(ctx context.Context) error {
	checkpoint, err := t.Sink.Tables.ReadCheckpoint(ctx, t.Sink.DB, t.Job.Name)
	if err != nil {
		return err
	}

	hasCheckpoint := checkpoint.Commit != 0
	if !hasCheckpoint {
		t.Job.WarnOnce(t.route.Name,
			"the load takes a field with a point for a name of its own, and not for a path into JSON",
			"table", t.route.Name)
	}
	return nil
}

// findNameRefusal refuses a mapping if an entry in Redis has another name than the load would give it, such as
// 07 for 7. The application wouldn't find the loaded values, and its writes would then overwrite the rows.
func (t *tableLoader) findNameRefusal(ctx context.Context) (refusal string, err error) {
	err = t.walkPreviews(ctx, route.Routes{t.route.Reader()}, func(v *preview) error {
		for _, change := range v.changesOf(t.route) {
			restored := t.route.Mapper.Encode(change.Cells)
			if restored.Key == change.Mark.Key && restored.Name == change.ItemName() {
				continue
			}

			currentName := ledger.ParkedName(change.Mark.Key, change.ItemName())
			restoredName := ledger.ParkedName(restored.Key, restored.Name)
			refusal = fmt.Sprintf("the application writes %q, but a load would restore that entry as %q",
				currentName, restoredName)
			return errStopWalk
		}
		return t.renewLeaseUnlessDryRun(ctx)
	})
	return refusal, ignoreStop(err)
}
