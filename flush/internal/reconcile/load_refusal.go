package reconcile

import (
	"context"
	"fmt"

	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
)

// WhyUnloadable returns why the settings of a mapping rule out a load, or "". The load may find other reasons in the data.
func WhyUnloadable(all route.Routes, r *route.Route) string {
	if why := whyNotSoleWriter(all, r, func(*route.Route) bool { return false }); why != "" {
		return why
	}
	if refusal := r.Mapper.CheckEncoding(); refusal != nil {
		return refusal.Error()
	}
	return ""
}

// findRefusal sets the refusal of a mapping whose keys do not follow from its rows.
func (t *tableLoader) findRefusal(ctx context.Context) error {
	r := t.route
	t.result.Refusal = WhyUnloadable(t.Job.Routes, r)
	if t.result.Refusal != "" {
		return nil
	}
	if err := t.checkDottedFields(ctx); err != nil || t.result.Refusal != "" || r.Mapper.ExactKey {
		return err
	}
	return t.checkNames(ctx)
}

// checkDottedFields sets the refusal for a field such as data.sku, if a worker has met it as a path into JSON.
func (t *tableLoader) checkDottedFields(ctx context.Context) error {
	refusal := t.route.Mapper.CheckCarriers()
	if refusal == nil {
		return nil
	}
	isPath, err := t.Sink.Tables.HasOpenedFields(ctx, t.Sink.DB, t.route.Table)
	if err != nil {
		return err
	}
	if isPath {
		t.result.Refusal = refusal.Error()
		return nil
	}
	checkpoint, err := t.Sink.Tables.ReadCheckpoint(ctx, t.Sink.DB, t.Job.Name)
	if err == nil && checkpoint.Commit == 0 { // earlier releases know only such names, and their jobs must still load
		t.Job.WarnOnce(t.route.Name, "the load takes a field with a point for a name of its own, and not for a path into JSON", "table", t.route.Name)
	}
	return err
}

// checkNames sets the refusal if Redis has an entry under another name than the load would give it, such as 07 for 7.
// The application would not find the loaded values, and would go on to replace them.
func (t *tableLoader) checkNames(ctx context.Context) error {
	j, r := t.Job, t.route
	return ignoreStop(j.WalkKeys(ctx, r.Family[:1], func(_ int, keys []string, _ float64) error {
		return t.eachPreview(ctx, r.Family[0], keys, func(v *preview) error {
			for _, row := range v.rowsOf(r) {
				if it := r.Mapper.Encode(row.Cells); it.Key != row.Mark.Key || it.Name != row.ItemName() {
					t.result.Refusal = fmt.Sprintf("the application writes %q, and a load would name that entry %q",
						ledger.ParkedName(row.Mark.Key, row.ItemName()), ledger.ParkedName(it.Key, it.Name))
					return errStopWalk
				}
			}
			return t.renewLease(ctx)
		})
	}))
}
