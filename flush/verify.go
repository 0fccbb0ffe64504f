package flush

import (
	"cmp"
	"context"
	"errors"

	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
	"github.com/lockkeeper/lockkeeper/flush/internal/reconcile"
)

// VerifyOptions say what Engine.Verify compares, and whether it repairs differences.
type VerifyOptions struct {
	// Table is the name or table of the mappings to verify; "" means all.
	Table string

	// Sample is how many keys of each mapping are compared, chosen at random. 0 compares
	// all keys, and also looks for rows without a key.
	Sample int

	// Repair marks the keys that differ, so that the active process flushes them again. If Redis has
	// lost the job's data, Verify refuses that with ErrEmptied.
	Repair bool

	// Deletes is, with Repair, the largest share of a table's rows, from 0 to 1, that may
	// be deleted because their keys no longer exist. If there are more, none is deleted.
	Deletes float64

	// Differences is how many differences of each mapping are returned. 0 means 20.
	Differences int

	// Progress, which may be nil, is called from time to time.
	Progress func(Progress)
}

// Verified is the result for one mapping. With Mapping.Each, it counts entries instead of keys, except in Repaired.
type Verified struct {
	Table      string `json:"table"`
	Keys       int    `json:"keys"` // that were compared
	Rows       int    `json:"rows"` // that were checked for a key
	Same       int    `json:"same"`
	Differ     int    `json:"differ"`     // keys whose rows are wrong
	Orphans    int    `json:"orphans"`    // rows, or groups of rows, whose key no longer exists
	Pending    int    `json:"pending"`    // keys that have changed and are not flushed yet, which counts as no difference
	Parked     int    `json:"parked"`     // keys that are parked
	Unreadable int    `json:"unreadable"` // keys whose value can't become a row, and that are not parked
	Repaired   int    `json:"repaired"`   // keys that were marked
	Deleted    int    `json:"deleted"`    // keys that were marked as deleted
	TooMany    bool   `json:"too_many"`   // there are more orphans than may be deleted, so none is deleted

	Differences []Difference `json:"differences,omitempty"` // some of them

	Dropped     int    `json:"dropped,omitempty"`      // keys that have no row, which NoRowDrop allows
	KeepsRows   bool   `json:"keeps_rows,omitempty"`   // the mapping deletes no rows, so rows without a key are not looked for
	NotCompared string `json:"not_compared,omitempty"` // why Verify can't judge the mapping
}

// A Difference is a difference between a key and its row.
type Difference struct {
	Key      string `json:"key"`
	Table    string `json:"table"`
	Column   string `json:"column,omitempty"` // "" means the whole row
	Redis    string `json:"redis"`            // the value that the row should have, or "no key"
	Database string `json:"database"`         // the value that the row has, or "no row"
	Entry    string `json:"entry,omitempty"`  // the field, member or position, with Mapping.Each
}

// Verify compares keys with their rows, field by field, while both may change: a marked key is no
// difference, and a key that seems to differ is read again. A change that a running worker will find by itself is
// no difference either, if it follows the keys, or if they keep changing during the call. Of streams, it only checks that the
// database has their entries. A key differs if flushing it would change its row, so with Max the row may be larger.
// Some mappings can't be judged, see Verified.NotCompared.
func (e *Engine) Verify(ctx context.Context, s *SQL, o VerifyOptions) ([]Verified, error) {
	routes, err := e.job.Routes.Named(o.Table)
	if err != nil {
		return nil, err
	}
	if err := s.db.CheckRoutes(e.job.Routes); err != nil {
		return nil, err
	}
	if o.Sample < 0 || !(o.Deletes >= 0 && o.Deletes <= 1) || o.Deletes > 0 && !o.Repair {
		return nil, errors.New("flush: verify: Sample can't be negative, and Deletes is a share from 0 to 1 that needs Repair")
	}
	status, err := e.Status(ctx)
	if err != nil {
		return nil, err
	}
	found, err := e.reconciler(s.db).Verify(ctx, routes, reconcile.VerifyOptions{
		Sample: o.Sample, Differences: max(0, cmp.Or(o.Differences, 20)), Repair: o.Repair, Deletes: o.Deletes, Progress: forwardProgress(o.Progress),
		Scanned: status.listScanned(),
	})
	return lists.Map(found, func(v reconcile.Verified) Verified {
		return Verified{
			Table: v.Table, Keys: v.Keys, Rows: v.Rows, Same: v.Same, Differ: v.Differ, Orphans: v.Orphans, Pending: v.Pending, Parked: v.Parked,
			Unreadable: v.Unreadable, Repaired: v.Repaired, Deleted: v.Deleted, TooMany: v.TooMany, Dropped: v.Dropped, KeepsRows: v.KeepsRows,
			NotCompared: v.NotCompared, Differences: lists.Map(v.Differences, exportDifference),
		}
	}), err
}

func exportDifference(d reconcile.Difference) Difference { return Difference(d) }
