package reconcile

import (
	"context"
	"fmt"
	"slices"

	"github.com/lockkeeper/lockkeeper/flush/internal/batch"
	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
	"github.com/lockkeeper/lockkeeper/flush/internal/source"
)

// findRowsWithoutKeys looks for rows whose key no longer exists.
func (v *verifier) findRowsWithoutKeys(ctx context.Context, progress func(share float64)) error {
	err := v.eachParentPage(ctx, v.route, func(keys [][]any) error {
		v.result.Rows += len(keys)
		// The number of rows is not known before; most rows have a key.
		defer progress(0.5 + 0.5*min(0.99, float64(v.result.Rows)/float64(max(1, v.result.Keys))))
		return v.checkRows(ctx, keys)
	})
	if err != nil {
		return err
	}
	progress(1)
	return v.deleteRowsWithoutKeys(ctx)
}

// checkRows notes the rows of these primary keys that have no key on Redis.
func (v *verifier) checkRows(ctx context.Context, keys [][]any) error {
	var rows []batch.Row
	for _, key := range keys {
		if !v.route.Mapper.HasConstantsOf(key) { // another mapping may have it
			continue
		}
		if slices.ContainsFunc(key, isUnreadable) {
			v.result.Orphans++ // no key can have this row
			v.addDifferences(Difference{Key: fmt.Sprint(key), Table: v.route.Name, Redis: "no key", Database: "a row"})
			continue
		}
		rows = append(rows, batch.Row{Route: v.route, Cells: key, Mark: ledger.Mark{Key: v.route.Mapper.KeyName(key)}})
	}
	// Look twice: a key may be deleted after its row was read, and then its row goes too.
	for _, keep := range []func(context.Context, []batch.Row) ([]batch.Row, error){v.withoutKey, v.selectStored, v.withoutPendingDeletes, v.withoutKey, v.selectStored} {
		var err error
		rows, err = keep(ctx, rows)
		if err != nil {
			return err
		}
	}
	for i := range rows {
		name := rows[i].Mark.Key
		v.result.Orphans++
		v.addDifferences(Difference{Key: name, Table: v.route.Name, Redis: "no key", Database: "a row"})
		if r, _ := v.Job.Routes.Match(name); r == v.route.Family[0] { // otherwise its delete would delete another row
			v.gone = append(v.gone, name)
		}
	}
	return nil
}

// withoutKey returns the rows whose keys neither exist nor are marked.
func (v *verifier) withoutKey(ctx context.Context, rows []batch.Row) ([]batch.Row, error) {
	names := lists.Map(rows, func(row batch.Row) string { return row.Mark.Key })
	states, err := v.keyStates(ctx, names)
	var missing []batch.Row
	for i, state := range states {
		if !state.Exists && !state.Marked {
			missing = append(missing, rows[i])
		}
	}
	return missing, err
}

// selectStored returns the rows that the database has.
func (v *verifier) selectStored(ctx context.Context, rows []batch.Row) ([]batch.Row, error) {
	var still []batch.Row
	err := v.eachStored(ctx, v.route.KeysOnly, rows, func(row *batch.Row, stored [][]any) {
		if len(stored) > 0 {
			still = append(still, *row)
		}
	})
	return still, err
}

// withoutPendingDeletes leaves out the rows whose keys have gone without a mark, if a worker is about to delete them and
// the application is writing. An operator who asks for deletes does not want to wait for that.
func (v *verifier) withoutPendingDeletes(ctx context.Context, keyless []batch.Row) (others []batch.Row, err error) {
	if len(keyless) == 0 || !v.isScanned() || v.route.DeletableShare() == 0 || v.opts.Deletes > 0 {
		return keyless, nil
	}
	digests, err := v.Job.Ledger.ReadDigests(ctx, v.route.Family[0].Name, lists.Map(keyless, func(row batch.Row) string { return row.Mark.Key }))
	for i, digest := range digests {
		if digest == "" {
			others = append(others, keyless[i])
		}
	}
	if err != nil || len(others) == len(keyless) {
		return others, err
	}
	if isBeingWritten, err := v.isBeingWritten(ctx); isBeingWritten || err != nil {
		return others, err
	}
	return keyless, nil
}

// deleteRowsWithoutKeys marks rows without a key as deleted, if the options allow it, and if there are
// not too many.
func (v *verifier) deleteRowsWithoutKeys(ctx context.Context) error {
	if v.opts.Deletes == 0 || len(v.gone) == 0 {
		return nil
	}
	if float64(len(v.gone)) > v.opts.Deletes*float64(v.result.Rows) {
		v.result.TooMany = true
		return nil
	}
	for chunk := range slices.Chunk(slices.Compact(slices.Sorted(slices.Values(v.gone))), source.MaxKeys) {
		n, err := v.Job.Ledger.MarkDeleted(ctx, v.route.Family[0].Name, chunk)
		v.result.Deleted += n
		if err != nil {
			return err
		}
		changed := len(chunk) - n // these have got a mark or a new value since they were compared
		v.result.Orphans -= changed
		v.result.Pending += changed
	}
	return nil
}
