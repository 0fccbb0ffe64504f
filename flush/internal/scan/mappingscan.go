package scan

import (
	"cmp"
	"errors"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
)

// A mappingScan is one scan of one mapping.
type mappingScan struct {
	*Finder
	route    *route.Route
	result   Result
	err      error
	waited   time.Duration // the part of result.Took spent waiting for the database, or in readControlOrHalt
	walked   time.Duration // the part of result.Took spent walking the keyspace
	hasMatch bool          // an entry name has matched the mapping or, in scanChangedSet, a Redis key has

	unlisted route.Routes // in scanChangedSet, the mappings of the set for which it has never listed a key

	incomplete    bool // the walk may have missed keys
	defersDeletes bool // keys have disappeared, and deleting their rows needs a complete scan

	// These are for the gate.
	itemsLeft       int  // the fields, members or elements that were read and left in Redis
	untrimmed       int  // the streams that keep entries for a consumer group
	hasConsumed     bool // a take scan has found entries
	acceptedPartial bool // a key is waiting for a full round; see package recheck
}

func (f *Finder) newMappingScan(r *route.Route) mappingScan {
	return mappingScan{Finder: f, route: r, result: Result{Table: r.Name}}
}

// recordWalkEnd records the error that the walk returned, if any. An incomplete walk doesn't fail the scan, and a scan
// that has already failed keeps its own error.
func (s *mappingScan) recordWalkEnd(walkErr error) {
	if errors.Is(walkErr, errIncomplete) {
		s.incomplete = true
		return
	}
	s.err = cmp.Or(s.err, walkErr)
}

// sawAllKeys reports whether the scan succeeded, and its walk was complete.
func (s *mappingScan) sawAllKeys() bool {
	return s.err == nil && !s.incomplete
}

func (s *mappingScan) finish(began time.Time) {
	s.result.At = time.Now().UTC().Truncate(time.Millisecond)
	s.result.Took = time.Since(began).Round(time.Millisecond)
}

// Scans are the scans of one walk.
type Scans []mappingScan

// Err returns the errors of all scans.
func (scans Scans) Err() error {
	errs := lists.Map(scans, func(scan mappingScan) error { return scan.err })
	return errors.Join(errs...)
}

// resetKeyCounts is the restart callback of a keySource. It keeps the repeated keys from being counted twice.
func (scans Scans) resetKeyCounts() error {
	for i := range scans {
		scans[i].result.Keys = 0
	}
	return nil
}
