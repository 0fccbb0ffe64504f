package flush

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/route"
	"github.com/lockkeeper/lockkeeper/internal/setting"
)

func (m *Mapping) checkRecheck(errs *problems) {
	switch at := setting.Named("recheck"); {
	case m.Recheck == 0:
	case m.Each == nil || m.Take:
		errs.addf(at, "recheck applies only to a mapping with each and without take: remove it")
	case m.Recheck < MinScan:
		errs.addf(at, "recheck is %s: it must be at least %s", m.Recheck, MinScan)
	}
}

// setRechecks decides where Mapping.Recheck takes effect, for both the worker and the warnings.
func setRechecks(routes route.Routes, mappings []Mapping) {
	deleters := routes.Filter(func(r *route.Route) bool { return len(r.DeletedTables()) > 0 })
	for i, r := range routes {
		if mappings[i].Recheck > 0 {
			r.Recheck, r.WhyNoRecheck = effectiveRecheck(r, deleters, mappings)
		}
	}
}

// effectiveRecheck returns the shortest Recheck of the mappings that share r's Redis keys, which are read together. If
// one of them rules out partial rounds, it returns 0 and an explanation.
func effectiveRecheck(
	r *route.Route, deleters route.Routes, mappings []Mapping,
) (interval time.Duration, whyNot string) {
	if obstacle := recheckObstacle(r); obstacle != "" {
		return 0, obstacle
	}

	// A row that is deleted and inserted again loses its values, although their entries haven't changed.
	for _, member := range r.Family {
		for _, deleter := range deleters {
			if mayDeleteRowsOf(deleter, member, mappings) {
				return 0, fmt.Sprintf("the mapping of %q can delete rows of table %s: remove recheck",
					mappings[deleter.Rank].Keys, member.Table.Name)
			}
		}
	}

	interval = mappings[r.Rank].Recheck
	for _, other := range r.Family {
		interval = min(interval, mappings[other.Rank].Recheck)
		switch {
		case recheckObstacle(other) != "":
			return 0, fmt.Sprintf("mapping %s shares these Redis keys, and can't use recheck: remove recheck", other.Name)
		case interval == 0:
			return 0, fmt.Sprintf("mapping %s shares these Redis keys: set recheck there too", other.Name)
		}
	}
	return interval, ""
}

// recheckObstacle explains why a mapping's own settings rule out partial rounds, or returns "". Each entry needs a row
// to itself, and scans must cause the full round if the key stops changing.
func recheckObstacle(r *route.Route) string {
	switch {
	case r.IsCustom():
		return "custom statements already skip unchanged entries: remove recheck"
	case r.HasPath:
		return "an entry with path can have several rows: remove recheck"
	case !r.IsPaged:
		return "the mapping doesn't read the entries of a hash, set, sorted set or list: remove recheck"
	case r.DropsWithoutRow:
		return "with no_row: drop, each change must look for rows that were inserted since: remove recheck"
	case !r.Mapper.HasRowPerName():
		return "the primary key doesn't identify each entry by its Redis key and name alone: remove recheck"
	case !r.IsSearched:
		return "a mapping with changed doesn't scan its Redis keys: replace changed with follow, or remove recheck"
	case r.NeedsMarks():
		return "the mapping doesn't scan its Redis keys: add follow or scan"
	}
	return ""
}

// mayDeleteRowsOf reports whether deleter can delete rows that another mapping, r, has written.
func mayDeleteRowsOf(deleter, r *route.Route, mappings []Mapping) bool {
	if r.InsertsRows() && !deleter.IsCustom() {
		return false // the worker's own statements spare the rows that other mappings insert; see findSharedRows
	}
	sharesTable := slices.ContainsFunc(deleter.DeletedTables(), func(name string) bool {
		bothHaveSchema := strings.Contains(name, ".") && strings.Contains(r.Table.Name, ".")
		if bothHaveSchema {
			return strings.EqualFold(name, r.Table.Name)
		}
		return r.Table.HasName(name)
	})
	if !sharesTable {
		return false
	}
	return !haveDifferentConstants(constantsOf(mappings[deleter.Rank].Key), constantsOf(mappings[r.Rank].Key))
}
