package take

import (
	"fmt"
	"log/slog"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"

	"github.com/lockkeeper/lockkeeper/flush/internal/batch"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
)

const (
	// Finding unmapped fields parses an entry a second time. So the sample is the first entries of each
	// mapping in a batch, plus a random fraction of the rest.
	alwaysSampled = 32
	sampledOneIn  = 32

	// Field names come from the application and may be IDs, so their number and length are limited.
	maxDiscardedNames = 200 // per mapping
	maxNameLength     = 100 // in characters
)

// Discards collects the names of the fields that were consumed with their entries but not written to any
// column. The zero value is ready to use, and it is safe for concurrent use.
type Discards struct {
	mu    sync.Mutex
	names map[string][]string // by mapping, oldest first; elements are never modified, so Fields needn't copy them
}

// Sample inspects some changes of a committed batch, and logs the field names that are new.
func (d *Discards) Sample(committed []batch.Change, log *slog.Logger) {
	// ByRoute yields runs of consecutive changes, so the same mapping can come up several times.
	seen := make(map[*route.Route]int)
	for r, run := range batch.ByRoute(committed) {
		if !r.Take {
			continue
		}
		seenBefore := seen[r]
		for i := range run {
			if shouldSample(seenBefore+i) && isStored(&run[i]) {
				d.recordUnmapped(r, run[i].Item, log)
			}
		}
		seen[r] += len(run)
	}
}

// shouldSample decides whether to inspect a change, given its index among its mapping's changes in the batch.
func shouldSample(index int) bool {
	return index < alwaysSampled || rand.IntN(sampledOneIn) == 0
}

// isStored reports whether a consumed entry reached its table. A parked or waiting entry still has all its
// fields.
func isStored(change *batch.Change) bool {
	return change.Taken != nil && (change.Outcome() == batch.Written || change.Outcome() == batch.Unchanged)
}

// recordUnmapped records the fields of an entry that no column receives, and warns about new ones.
func (d *Discards) recordUnmapped(r *route.Route, entry *rows.Item, log *slog.Logger) {
	unmapped := r.Mapper.ListUnmapped(entry)
	if toLog := d.add(r.Name, unmapped); len(toLog) > 0 {
		log.Warn("take discards unmapped fields; to keep a field, map it to a column",
			"table", r.Name, "fields", toLog)
	}
}

// add records field names, and returns those to log. Once a mapping has maxDiscardedNames, a new name evicts
// the oldest and isn't logged.
func (d *Discards) add(mapping string, names []string) (toLog []string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.names == nil {
		d.names = make(map[string][]string)
	}
	for _, name := range names {
		// Truncate the name. Sprintf also copies it, so that it doesn't keep the whole entry in memory.
		name = fmt.Sprintf("%.*s", maxNameLength, name)
		known := d.names[mapping]
		if slices.Contains(known, name) {
			continue
		}
		if len(known) < maxDiscardedNames {
			d.names[mapping] = append(known, name)
			toLog = append(toLog, name)
		} else {
			d.names[mapping] = append(known[1:], name)
		}
	}
	return toLog
}

// Fields returns the field names by mapping. The caller must not modify the slices.
func (d *Discards) Fields() map[string][]string {
	d.mu.Lock()
	defer d.mu.Unlock()
	return maps.Clone(d.names)
}
