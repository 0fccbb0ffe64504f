package reconcile

import (
	"math"
	"strconv"
)

// A LoadResult says what a load did, or in a dry run what it would do. It becomes a flush.LoadResult.
type LoadResult struct {
	Tables            []Loaded
	HaltEnded         bool              // the load has ended the job's halt
	UnloadedMappings  []string          // the mappings for which the job stays halted
	LeftOut           map[string]string // the mappings that need no load, with the reasons
	KeyAtRiskOfReplay string            // a Redis key whose entries might be consumed twice, so the halt remains
	IsAfterLoss       bool              // Redis had lost the job's data
	RolledBack        bool              // Redis had been restored from an older snapshot, not emptied
}

// Loaded is the result of loading one mapping. Except for Rows, its counts are Redis keys or entries.
type Loaded struct {
	Table   string // the mapping's name
	Refusal string // why the whole mapping can't be loaded

	Rows       int // rows read
	Created    int // missing from Redis, and created
	Same       int // already matched their rows
	Differ     int // unresolved conflicts
	Replaced   int // conflicts overwritten from the database
	Kept       int // conflicts in which Redis keeps its value
	Skipped    int // their rows have no values, or don't belong to the mapping
	Unloadable int // no Redis value would reproduce their rows

	Lower, Higher float64      // by how much the numbers in Redis are below and above the stored ones, in total
	Differences   []Difference // examples of Differ and Unloadable
	Discarded     []Difference // examples of Replaced
}

// IsComplete reports whether the mapping was loaded without unresolved conflicts or unloadable rows.
func (l *Loaded) IsComplete() bool { return l.Differ == 0 && l.Unloadable == 0 && !l.isRefused() }

func (l *Loaded) isRefused() bool { return l.Refusal != "" }

// addNumbers sums up how far the numbers in Redis are below (Lower) or above (Higher) their stored values. It ignores
// differences that aren't numeric.
func (l *Loaded) addNumbers(differences []Difference) {
	// This limit keeps NaN and infinity out of the sums, because JSON can't represent them.
	const maxDelta = 1e100

	for _, d := range differences {
		inRedis, err := strconv.ParseFloat(d.Redis, 64)
		if err != nil {
			continue
		}
		inRow, err := strconv.ParseFloat(d.Database, 64)
		if err != nil {
			continue
		}
		if delta := inRedis - inRow; math.Abs(delta) < maxDelta {
			l.Lower += max(0, -delta)
			l.Higher += max(0, delta)
		}
	}
}
