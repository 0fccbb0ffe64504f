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
	// mapping in a transaction, plus a random one from each further group of sampledOneIn.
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

// Sample inspects some changes of a committed transaction, and logs the field names that are new. It returns how many
// fields each mapping has discarded, assuming that the entries in a group are like the one that was inspected.
func (d *Discards) Sample(committed []batch.Change, log *slog.Logger) map[string]int {
	stored := make(map[*route.Route][]*rows.Item)
	for i := range committed {
		if change := &committed[i]; change.Route.Take && isStored(change) {
			stored[change.Route] = append(stored[change.Route], change.Item)
		}
	}

	counts := make(map[string]int, len(stored))
	for r, entries := range stored {
		first := min(len(entries), alwaysSampled)
		for _, entry := range entries[:first] {
			counts[r.Name] += d.recordUnmapped(r, entry, log)
		}
		for group := range slices.Chunk(entries[first:], sampledOneIn) {
			entry := group[rand.IntN(len(group))]
			counts[r.Name] += len(group) * d.recordUnmapped(r, entry, log)
		}
	}
	return counts
}

// isStored reports whether a consumed entry reached its table. A parked or waiting entry still has all its
// fields.
func isStored(change *batch.Change) bool {
	return change.IsConsumed() && change.Fate().Action == batch.Write
}

// recordUnmapped records the fields of an entry that no column receives, and warns about new ones. It returns
// their number.
func (d *Discards) recordUnmapped(r *route.Route, entry *rows.Item, log *slog.Logger) int {
	unmapped := r.Mapper.ListUnmapped(entry)
	if toLog := d.add(r.Name, unmapped); len(toLog) > 0 {
		log.Warn("take discards unmapped fields; to keep a field, map it to a column",
			"table", r.Name, "fields", toLog)
	}
	return len(unmapped)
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
