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

// ReadEntries samples the first entries of the given Redis keys, and returns r's changes for them.
func (rc *Reconciler) ReadEntries(ctx context.Context, r *route.Route, keys []string) ([]batch.Change, error) {
	ctx, cancel := context.WithTimeout(ctx, sampleTime)
	defer cancel()

	takesSomeFields := r.Take && r.Mapper.Kind() == rows.Hash && !r.Mapper.ReadsAllFields
	if takesSomeFields {
		return rc.sampleWholeHashes(ctx, r, lists.Head(keys, sampleEntries))
	}
	return rc.samplePreviews(ctx, r, keys)
}

// sampleWholeHashes samples the hashes of a mapping that consumes only some of their fields. The Item of each
// change also includes the fields that would stay in Redis. After an error, it returns what it has read.
func (rc *Reconciler) sampleWholeHashes(
	ctx context.Context, r *route.Route, keys []string,
) ([]batch.Change, error) {
	values, readErr := rc.Job.Readers[r.Rank].ReadForRows(ctx, keys, batch.MaxBytes)

	var changes []batch.Change
	for i := range values {
		hash := &values[i]
		if hash.Type != rows.Hash {
			continue
		}
		item := r.Mapper.ItemOf(keys[i], hash)
		change := batch.EmptyChange(r, ledger.Mark{Key: keys[i]}, item)
		if bad := change.Convert(item, nil); bad.IsRejected() {
			continue
		}
		item.Fields = slices.Concat(item.Fields, hash.OtherFields)
		changes = append(changes, change)
	}
	return changes, readErr
}

// samplePreviews collects r's changes until the sample is full, or too many entries have been examined.
func (rc *Reconciler) samplePreviews(ctx context.Context, r *route.Route, keys []string) ([]batch.Change, error) {
	var changes []batch.Change
	examined := 0
	err := rc.eachPreview(ctx, r.Reader(), keys, func(v *preview) error {
		changes = append(changes, v.changesOf(r)...)
		examined += len(v.Changes) + len(v.Parks) + len(v.ignored)
		if len(changes) >= sampleEntries || examined >= maxExaminedEntries {
			return errStopWalk
		}
		return nil
	})
	return changes, ignoreStop(err)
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
