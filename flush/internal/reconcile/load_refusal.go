package reconcile

import (
	"context"
	"fmt"

	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
)

// WhyUnloadable returns why the settings of a mapping rule out a load, or "". The load may find other reasons in the data.
func WhyUnloadable(all route.Routes, r *route.Route) string {
	mayShareRows := func(*route.Route) bool { return false } // each stored value must come from a single entry
	if why := whyNotSoleWriter(all, r, mayShareRows); why != "" {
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
	why, err := t.checkDottedFields(ctx)
	if err != nil {
		return "", err
	}
	if why != "" {
		return why, nil
	}
	if t.route.Mapper.ExactKey { // each primary key has only one possible name
		return "", nil
	}
	return t.checkNames(ctx)
}

// checkDottedFields handles a mapped field such as data.sku, which is either a literal field name or a path into the
// JSON in the field "data". It refuses the load if a worker has recorded that it read the field as a path, because the
// hash then can't be rebuilt from its row.
func (t *tableLoader) checkDottedFields(ctx context.Context) (why string, err error) {
	// If another column stores the whole field "data" (the carrier), the hash can be rebuilt either way.
	refusal := t.route.Mapper.CheckCarriersStored()
	if refusal == nil {
		return "", nil
	}
	isPath, err := t.Sink.Tables.HasOpenedFields(ctx, t.Sink.DB, t.route.Table)
	if err != nil {
		return "", err
	}
	if isPath {
		return refusal.Error(), nil
	}
	checkpoint, err := t.Sink.Tables.ReadCheckpoint(ctx, t.Sink.DB, t.Job.Name)
	if err != nil {
		return "", err
	}
	// Without a checkpoint, no worker may have recorded how it reads the field. That is only a warning, because the job
	// may come from an earlier release, which has no JSON paths, and must still load.
	if hasCheckpoint := checkpoint.Commit != 0; !hasCheckpoint {
		t.Job.WarnOnce(t.route.Name, "the load takes a field with a point for a name of its own, and not for a path into JSON", "table", t.route.Name)
	}
	return "", nil
}

// checkNames refuses the load if Redis formats an entry's name differently than the load would, such as 07 for 7. The
// application wouldn't find the loaded values, and its writes would then overwrite the rows.
func (t *tableLoader) checkNames(ctx context.Context) (why string, err error) {
	r := t.route
	check := func(v *preview) error {
		for _, change := range v.changesOf(r) {
			it := r.Mapper.Encode(change.Cells)
			if it.Key != change.Mark.Key || it.Name != change.ItemName() {
				why = fmt.Sprintf("the application writes %q, but a load would restore that entry as %q",
					ledger.ParkedName(change.Mark.Key, change.ItemName()), ledger.ParkedName(it.Key, it.Name))
				return errStopWalk
			}
		}
		return t.renewLease(ctx)
	}
	reader := r.Reader()
	err = t.Job.WalkKeys(ctx, route.Routes{reader}, func(_ int, keys []string, _ float64) error {
		return t.eachPreview(ctx, reader, keys, check)
	})
	return why, ignoreStop(err)
}
