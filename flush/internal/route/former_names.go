package route

import (
	"maps"
	"slices"
)

// FormerNames returns the name under which each mapping last ran, and omits the new ones. recorded holds the RowsHash
// of the mappings that last ran, by name, and keyPatterns their key patterns, if known.
//
// A default name isn't stable: a second mapping for the table posts renames the first one to posts:1.
func (all Routes) FormerNames(recorded, keyPatterns map[string]string) map[*Route]string {
	former := make(map[*Route]string)
	unclaimed := maps.Clone(recorded)
	claimEach := func(nameOf func(*Route) string) {
		for _, r := range all {
			if former[r] != "" {
				continue
			}
			name := nameOf(r)
			if unclaimed[name] != "" {
				former[r] = name
				delete(unclaimed, name)
			}
		}
	}

	namesByHash := make(map[string][]string)
	for _, name := range slices.Sorted(maps.Keys(recorded)) {
		namesByHash[recorded[name]] = append(namesByHash[recorded[name]], name)
	}

	// Unchanged mappings go first, because a new one may have taken their name.
	claimEach(func(r *Route) string { return findNameWithHash(unclaimed, namesByHash[r.RowsHash], r) })
	claimEach(func(r *Route) string { return r.Name })

	// A table's only mapping was named after it. If several could be that one, only the key pattern can tell. A wrong
	// guess would credit a new mapping with the old one's history.
	byTable := make(map[string]Routes)
	for _, r := range all {
		if former[r] == "" && unclaimed[r.Table.Name] != "" {
			byTable[r.Table.Name] = append(byTable[r.Table.Name], r)
		}
	}
	for name, candidates := range byTable {
		if len(candidates) > 1 {
			candidates = candidates.Filter(func(r *Route) bool { return r.Mapper.Keys.Text == keyPatterns[name] })
		}
		if len(candidates) == 1 {
			former[candidates[0]] = name
		}
	}
	return former
}

// findNameWithHash returns a candidate that is recorded with r's RowsHash, preferably its own, or "".
func findNameWithHash(recorded map[string]string, candidates []string, r *Route) string {
	if recorded[r.Name] == r.RowsHash {
		return r.Name
	}
	for _, name := range candidates {
		if recorded[name] == r.RowsHash {
			return name
		}
	}
	return ""
}
