package flush

import (
	"cmp"
	"context"
	"errors"

	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
	"github.com/lockkeeper/lockkeeper/flush/internal/reconcile"
)

// VerifyOptions configures [Engine.Verify].
type VerifyOptions struct {
	// Table selects mappings by name or table. If empty, all mappings are verified.
	Table string

	// Sample is the number of randomly chosen Redis keys to compare per mapping. If zero, Verify compares all keys,
	// and also looks for orphans: rows without a Redis key.
	Sample int

	// Repair marks mismatched keys as dirty, so that the active worker flushes them again. If Redis has lost the
	// job's data, Verify refuses to repair and returns ErrEmptied. If the database isn't the job's own, it returns
	// ErrOtherDatabase.
	Repair bool

	// Deletes lets Repair delete orphans, up to this fraction of a table's rows, from 0 to 1. If there are more
	// orphans than that, none are deleted.
	Deletes float64

	// Differences is the maximum number of differences to return per mapping. If zero, the limit is 20.
	Differences int

	// Progress, if non-nil, is called periodically.
	Progress func(Progress)
}

// Verified is the result of verifying one mapping. With Mapping.Each, it counts entries instead of Redis keys,
// except in Repaired.
type Verified struct {
	Table      string `json:"table"`
	Keys       int    `json:"keys"` // Redis keys compared
	Rows       int    `json:"rows"` // rows checked for a corresponding Redis key
	Same       int    `json:"same"`
	Differ     int    `json:"differ"`     // keys that don't match their rows
	Orphans    int    `json:"orphans"`    // rows, or groups of rows, without a Redis key
	Pending    int    `json:"pending"`    // keys with unflushed changes, which don't count as differences
	Parked     int    `json:"parked"`     // keys in the dead-letter queue
	Unreadable int    `json:"unreadable"` // keys that can't be converted to a row but aren't parked
	Repaired   int    `json:"repaired"`   // keys marked as dirty
	Deleted    int    `json:"deleted"`    // keys marked as deleted
	TooMany    bool   `json:"too_many"`   // the orphans exceed VerifyOptions.Deletes, so none are deleted

	Differences []Difference `json:"differences,omitempty"` // a sample of the differences

	Dropped     int    `json:"dropped,omitempty"`      // keys without a row, as allowed by NoRowDrop
	KeepsRows   bool   `json:"keeps_rows,omitempty"`   // the mapping never deletes rows, so the orphan check was skipped
	NotCompared string `json:"not_compared,omitempty"` // why the mapping can't be verified
}

// A Difference describes a mismatch between a Redis key and its row.
type Difference struct {
	Key      string `json:"key"`
	Table    string `json:"table"`
	Column   string `json:"column,omitempty"` // empty for the whole row
	Redis    string `json:"redis"`            // the expected value, or "no key"
	Database string `json:"database"`         // the stored value, or "no row"
	Entry    string `json:"entry,omitempty"`  // the field, member or position, with Mapping.Each, or the stream ID
}

// Verify compares Redis keys with their rows, field by field. A key differs if flushing it would change its row, so
// a column that uses [Max] may hold a larger value. For streams, Verify checks only that the entries exist in the
// database. Some mappings can't be verified; see Verified.NotCompared.
//
// Both sides may change during the call. Verify rereads any key that appears to differ, and doesn't count dirty
// keys as differences. Nor does it count changes that a running worker will detect on its own, provided that the
// worker uses Follow for those keys or they keep changing during the call.
//
// If s is nil, Verify uses the engine's own sink.
func (e *Engine) Verify(ctx context.Context, s *SQL, o VerifyOptions) ([]Verified, error) {
	s, err := e.sqlOrOwn(s)
	if err != nil {
		return nil, err
	}
	routes, err := e.job.Routes.Named(o.Table)
	if err != nil {
		return nil, err
	}
	if err := s.db.CheckRoutes(e.job.Routes); err != nil {
		return nil, err
	}
	if err := o.check(); err != nil {
		return nil, err
	}

	status, err := e.Status(ctx)
	if err != nil {
		return nil, err
	}

	s.db.ExceptOtherSpellings(ctx, e.job)

	const defaultDifferences = 20
	found, err := e.reconciler(s.db).Verify(ctx, routes, reconcile.VerifyOptions{
		Sample:      o.Sample,
		Differences: max(0, cmp.Or(o.Differences, defaultDifferences)),
		Repair:      o.Repair,
		Deletes:     o.Deletes,
		Progress:    forwardProgress(o.Progress),
		Scanned:     status.scannedMappings(), // a running worker will find their changes by itself
	})
	return lists.Map(found, exportVerified), err
}

func (o *VerifyOptions) check() error {
	deletesWithoutRepair := o.Deletes > 0 && !o.Repair
	if o.Sample < 0 || !isFraction(o.Deletes) || deletesWithoutRepair {
		return errors.New("flush: verify: Sample can't be negative, " +
			"and Deletes must be a fraction from 0 to 1 and requires Repair")
	}
	return nil
}

func exportVerified(v reconcile.Verified) Verified {
	return Verified{
		Table:       v.Table,
		Keys:        v.Keys,
		Rows:        v.Rows,
		Same:        v.Same,
		Differ:      v.Differ,
		Orphans:     v.Orphans,
		Pending:     v.Pending,
		Parked:      v.Parked,
		Unreadable:  v.Unreadable,
		Repaired:    v.Repaired,
		Deleted:     v.Deleted,
		TooMany:     v.TooMany,
		Dropped:     v.Dropped,
		KeepsRows:   v.KeepsRows,
		NotCompared: v.NotCompared,
		Differences: lists.Map(v.Differences, exportDifference),
	}
}

func exportDifference(d reconcile.Difference) Difference { return Difference(d) }
