package operate

import (
	"cmp"
	"context"
	"slices"

	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/internal/text"
)

// A ParkedFilter selects parked records by at most one of Names, Table and InDoubt. The zero value selects all.
type ParkedFilter struct {
	Names   []string // the name of a Redis key that isn't parked as a whole selects its entries
	Table   string   // a mapping's name or table
	InDoubt bool     // see flush.Parked.MayBeWritten

	// Exact means that Names come from a listing, which may be outdated. A name then never selects a Redis key's
	// entries, and a retry skips in-doubt entries.
	Exact bool
}

// ParkedCounts summarizes parked records. The counts are approximate if the dead-letter queue changes during the scan.
type ParkedCounts struct {
	Records  int
	Entries  int // exceeds Records if a record summarizes several entries
	Consumed int // entries that were removed from Redis

	overwriting int // see flush.Parked.MayOverwrite
}

// add counts n records like p. A negative n subtracts them.
func (c *ParkedCounts) add(p *flush.Parked, n int) {
	entries := n * max(1, p.Unlisted)
	c.Records += n
	c.Entries += entries
	if p.Taken {
		c.Consumed += entries
	}

	if p.MayOverwrite {
		c.overwriting += entries
	}
}

// OverwriteWarning returns a warning if retrying the entries may overwrite newer values, and otherwise "".
func (c *ParkedCounts) OverwriteWarning() string {
	if c.overwriting == 0 {
		return ""
	}

	return text.Count(c.overwriting, "parked entry", "parked entries") + " may overwrite newer values in the database when retried"
}

// ListParked counts the matching records and returns the oldest limit of them, or all if limit is 0. It holds at most
// twice that many in memory.
func (f *Flush) ListParked(ctx context.Context, filter ParkedFilter, limit int) ([]flush.Parked, ParkedCounts, error) {
	var oldest []flush.Parked
	var counts ParkedCounts
	err := f.scanParked(ctx, filter, func(p flush.Parked) bool {
		counts.add(&p, 1)
		oldest = append(oldest, p)
		if limit > 0 && len(oldest)/2 >= limit {
			oldest = KeepOldest(oldest, limit)
		}

		return true
	})
	if err != nil {
		return nil, ParkedCounts{}, f.explain(err)
	}

	return KeepOldest(oldest, cmp.Or(limit, len(oldest))), counts, nil
}

// KeepOldest sorts records in place, oldest first, removes duplicates, and returns up to limit of them.
func KeepOldest(records []flush.Parked, limit int) []flush.Parked {
	slices.SortFunc(records, func(a, b flush.Parked) int {
		return cmp.Or(a.First.Compare(b.First), cmp.Compare(a.Name(), b.Name()))
	})
	records = slices.CompactFunc(records, func(a, b flush.Parked) bool { return a.Name() == b.Name() })
	return records[:min(limit, len(records))]
}

// IsParked reports whether a name selects any record. See ParkedFilter.Names.
func (f *Flush) IsParked(ctx context.Context, name string) (bool, error) {
	found := false
	err := f.scanParkedNames(ctx, ParkedFilter{Names: []string{name}}, func(flush.Parked) bool {
		found = true
		return false
	})

	return found, f.explain(err)
}

// scanParked is EachParked for the records that match a filter.
func (f *Flush) scanParked(ctx context.Context, filter ParkedFilter, visit func(flush.Parked) bool) error {
	if len(filter.Names) > 0 {
		return f.scanParkedNames(ctx, filter, visit)
	}

	var mappings []string
	if filter.Table != "" {
		mappings = append(f.NamesOf(filter.Table), filter.Table)
	}

	return f.EachParked(ctx, func(p flush.Parked) bool {
		if filter.Table != "" && !slices.Contains(mappings, p.Table) {
			return true
		}

		if filter.InDoubt && !p.MayBeWritten {
			return true
		}

		return visit(p)
	})
}

// scanParkedNames visits the records with the filter's names. Unless the filter is exact, it treats the remaining names
// as Redis keys, and scans for their entries.
func (f *Flush) scanParkedNames(ctx context.Context, filter ParkedFilter, visit func(flush.Parked) bool) error {
	names := slices.Compact(slices.Sorted(slices.Values(filter.Names)))
	records, err := f.GetParked(ctx, names...)
	if err != nil {
		return err
	}

	visited := make(map[string]bool)
	for _, p := range records {
		visited[p.Name()] = true
		if !visit(p) {
			return nil
		}
	}

	if filter.Exact || len(records) == len(names) {
		return nil
	}

	return f.EachParked(ctx, func(p flush.Parked) bool {
		_, isNamed := slices.BinarySearch(names, p.Key)
		if !isNamed || visited[p.Key] || visited[p.Name()] {
			return true
		}

		return visit(p)
	})
}
