package route

import (
	"fmt"
	"slices"

	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
)

// Routes are in the order of their mappings.
type Routes []*Route

// Match returns the first route that matches a key directly, or else the first that matches it with a stretched part. It
// returns the key's parts too, or nil.
func (all Routes) Match(key string) (*Route, []string) {
	for _, match := range []func(*rows.Pattern, string) ([]string, bool){(*rows.Pattern).MatchDirectly, (*rows.Pattern).MatchStretched} {
		for _, r := range all {
			parts, matches := r.matchBy(match, key)
			if !matches {
				continue
			}
			if all.IsSetOfChanges(key) {
				return nil, nil
			}
			return r, parts
		}
	}
	return nil, nil
}

// IsSetOfChanges reports whether the application lists its changes in a key. Such a key belongs to no mapping.
func (all Routes) IsSetOfChanges(key string) bool {
	return slices.ContainsFunc(all, func(r *Route) bool { return r.Changed != "" && r.Changed == key })
}

// Filter returns the wanted routes.
func (all Routes) Filter(isWanted func(*Route) bool) Routes {
	return lists.Filter(all, isWanted)
}

// Named returns the routes with this name or table, or with "" all routes.
func (all Routes) Named(table string) (Routes, error) {
	found := all.Filter(func(r *Route) bool { return table == "" || r.Name == table || r.Table.Name == table })
	if table != "" && len(found) == 0 {
		return nil, NoTableError(table)
	}
	return found, nil
}

// NoTableError returns the error for a name that no mapping has.
func NoTableError(table string) error { return fmt.Errorf("flush: no mapping has the table %q", table) }

// Readers returns the distinct readers of the routes.
func (all Routes) Readers() (readers Routes) {
	for _, r := range all {
		if !slices.Contains(readers, r.Reader()) {
			readers = append(readers, r.Reader())
		}
	}
	return readers
}

// Scanned returns the routes whose keys the worker looks for.
func (all Routes) Scanned() Routes {
	return all.Filter(func(r *Route) bool { return r.Scan > 0 || r.IsPolled }).Readers()
}

// Takes reports whether one of the routes has Take.
func (all Routes) Takes() bool {
	return slices.ContainsFunc(all, func(r *Route) bool { return r.Take })
}

// OnlyTake reports whether all routes have Take.
func (all Routes) OnlyTake() bool {
	return lists.Every(all, func(r *Route) bool { return r.Take })
}

// Polls reports whether only the active process sees the changes of one of the routes.
func (all Routes) Polls() bool {
	return slices.ContainsFunc(all, func(r *Route) bool { return r.Take || r.IsPolled })
}

// ArePlainMirrors reports whether every release can work with these mappings.
func (all Routes) ArePlainMirrors() bool {
	return lists.Every(all, func(r *Route) bool { return r.OwnsRows && r.Verbatim })
}

// Names returns the name of each route.
func (all Routes) Names() []string {
	return lists.Map(all, func(r *Route) string { return r.Name })
}
