package reconcile

import (
	"context"
	"slices"

	"github.com/lockkeeper/lockkeeper/flush/internal/batch"
	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
)

// ReadEntries samples the first entries of the given Redis keys, and returns the rows that r would build from them.
func (rc *Reconciler) ReadEntries(ctx context.Context, r *route.Route, keys []string) (entries []batch.Change, err error) {
	ctx, cancel := context.WithTimeout(ctx, sampleTime)
	defer cancel()
	takesSomeFields := r.Take && r.Mapper.Kind() == rows.Hash && !r.Mapper.ReadsAllFields
	if takesSomeFields {
		return rc.readWithOtherFields(ctx, r, lists.Head(keys, sampleEntries))
	}
	seen := 0
	err = rc.eachPreview(ctx, r.Reader(), keys, func(v *preview) error {
		entries = append(entries, v.changesOf(r)...)
		seen += len(v.Changes) + len(v.Parks) + len(v.ignored)
		if len(entries) >= sampleEntries || seen >= maxExaminedEntries {
			return errStopWalk
		}
		return nil
	})
	return entries, ignoreStop(err)
}

// readWithOtherFields samples the hashes of a mapping that consumes only some of their fields. The Item of each
// returned row also includes the fields that would stay in Redis.
func (rc *Reconciler) readWithOtherFields(ctx context.Context, r *route.Route, keys []string) (entries []batch.Change, err error) {
	values, err := rc.Job.Readers[r.Rank].ReadForRows(ctx, keys, batch.MaxBytes)
	for i := range values {
		if values[i].Type != rows.Hash {
			continue
		}
		it := r.Mapper.ItemOf(keys[i], &values[i])
		change := new(batch.Batch).EmptyChange(r, ledger.Mark{Key: keys[i]}, it)
		if !change.Convert(it, nil).IsRejected() {
			it.Fields = slices.Concat(it.Fields, values[i].OtherFields)
			entries = append(entries, change)
		}
	}
	return entries, err
}

// IsNewColumn reports whether the column of f appears to be newly added rather than renamed. The evidence is that a
// sample of the existing rows has only NULL or the default value in that column.
func (rc *Reconciler) IsNewColumn(ctx context.Context, r *route.Route, f rows.Fallback) bool {
	ctx, cancel := context.WithTimeout(ctx, sampleTime)
	defer cancel()
	if r.IsCustom() {
		return false
	}
	column := r.Mapper.Column(f.ColumnIndex).Name
	return rc.Sink.Tables.HasOnlyDefaults(ctx, rc.Sink.DB, r.Table, column, f.Value)
}
