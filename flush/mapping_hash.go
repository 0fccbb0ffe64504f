package flush

import (
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"maps"
	"slices"
	"strconv"

	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
)

// Workers store hashes of their mappings in Redis to detect edits, so the hashes must stay stable. An edit rewrites
// rows and retries parked entries. Stating the default of a required setting isn't one, so it doesn't change a hash.

// hashMappings returns the fingerprint of a job's mappings.
func hashMappings(mappings ...Mapping) string {
	return hashVerbatim(lists.Map(mappings, Mapping.withoutDefaults)...)
}

// hashVerbatim returns a fingerprint of the mappings exactly as they are written.
func hashVerbatim(mappings ...Mapping) string {
	text, _ := json.Marshal(mappings) // a mapping can always be encoded
	sum := sha256.Sum256(text)
	return hex.EncodeToString(sum[:6])
}

// routeHashes are the fingerprints of one mapping. See route.Route.
type routeHashes struct{ settings, rows, lookup string }

func (m Mapping) verbatimHashes() routeHashes {
	// Except and After don't affect how a key is written, so editing them must not make a mapping unproven.
	m.Except = nil
	m.After = nil
	return routeHashes{
		settings: hashVerbatim(m),
		rows:     m.rowsHash(),
		lookup:   hashVerbatim(Mapping{Keys: m.Keys, Each: m.Each, Table: m.Table, Key: m.Key}),
	}
}

// A statedDefault is a required setting that states what earlier releases assumed without it.
type statedDefault struct {
	setting string
	mapping int // its index in the job
	remove  func(*Mapping)
}

// findStatedDefaults omits the default merge rule, because Column.Overwrite is never encoded.
func findStatedDefaults(mappings []Mapping) (found []statedDefault) {
	for index, m := range mappings {
		addIf := func(isStated bool, setting string, remove func(*Mapping)) {
			if isStated {
				found = append(found, statedDefault{setting: setting, mapping: index, remove: remove})
			}
		}
		addIf(m.Write == Upsert, "write", func(m *Mapping) { m.Write = "" })
		addIf(m.Missing == Keep && !m.Count, "missing", func(m *Mapping) { m.Missing = "" })
		addIf(m.NoRow == NoRowDrop && m.isCustom(), "no_row", func(m *Mapping) { m.NoRow = "" })
		addIf(m.Absent == AbsentNull && !m.Take, "absent", func(m *Mapping) { m.Absent = "" })
		addIf(m.each().Oldest == Left, "oldest", func(m *Mapping) { m.Each.Oldest = "" })

		for i, c := range m.listedColumns() {
			repeatsAbsent := c.Absent == AbsentNull && !m.Take && m.Absent != AbsentKeep
			addIf(repeatsAbsent, "absent of a column", func(m *Mapping) { m.listedColumns()[i].Absent = "" })
			addIf(c.StoredIn == "UTC", "stored_in", func(m *Mapping) { m.listedColumns()[i].StoredIn = "" })
			repeatsZone := c.Zone == "UTC" && cmp.Or(c.StoredIn, "UTC") == "UTC"
			addIf(repeatsZone, "zone", func(m *Mapping) { m.listedColumns()[i].Zone = "" })
		}
	}
	return found
}

// listedColumns returns pointers to the elements of Key, Columns and Values.
func (m *Mapping) listedColumns() (columns []*Column) {
	for _, list := range [][]Column{m.Key, m.Columns, m.Values} {
		for i := range list {
			columns = append(columns, &list[i])
		}
	}
	return columns
}

// removeDefaults returns a copy of the mappings without some of their stated defaults.
func removeDefaults(mappings []Mapping, defaults []statedDefault) []Mapping {
	edited := lists.Map(mappings, func(m Mapping) Mapping {
		m.Key = slices.Clone(m.Key)
		m.Columns = slices.Clone(m.Columns)
		m.Values = slices.Clone(m.Values)
		if m.Each != nil {
			m.Each = new(*m.Each)
		}
		return m
	})
	for _, d := range defaults {
		d.remove(&edited[d.mapping])
	}
	return edited
}

// withoutDefaults returns a copy of the mapping without any stated defaults.
func (m Mapping) withoutDefaults() Mapping {
	alone := []Mapping{m}
	return removeDefaults(alone, findStatedDefaults(alone))[0]
}

// maxSpelledMappings limits the number of spellings of a job, times its number of mappings.
const maxSpelledMappings = 2048

// spellings returns the mappings with each subset of their stated defaults. If those are too many, a spelling states
// each setting either everywhere or nowhere.
func spellings(mappings []Mapping) [][]Mapping {
	defaults := findStatedDefaults(mappings)
	isTooMany := len(mappings) > maxSpelledMappings>>len(defaults)
	groups := make(map[string][]statedDefault)
	for i, d := range defaults {
		group := strconv.Itoa(i)
		if isTooMany {
			group = d.setting
		}
		groups[group] = append(groups[group], d)
	}

	all := [][]Mapping{mappings}
	for _, group := range groups {
		for _, spelling := range all {
			all = append(all, removeDefaults(spelling, group))
		}
	}
	return all
}

// hashAliases maps the hashes that an equivalent config may have left in Redis to those of mappings. Earlier releases
// hashed the defaults that a config stated, which may be any subset of those that it states now. It may also have had
// no Each before it stated Oldest.
func hashAliases(mappings []Mapping) map[string]string {
	withoutEmptyEach := func(m Mapping) Mapping {
		if m.Take && m.source() == Lists && m.each() == (Each{}) {
			m.Each = nil
		}
		return m
	}

	aliases := make(map[string]string)
	jobHash := hashMappings(mappings...)
	for _, spelling := range spellings(mappings) {
		aliases[hashVerbatim(spelling...)] = jobHash
		aliases[hashVerbatim(lists.Map(spelling, withoutEmptyEach)...)] = jobHash
	}
	for _, m := range mappings {
		current := m.withoutDefaults().verbatimHashes()
		for _, alone := range spellings([]Mapping{m}) {
			for _, former := range []routeHashes{alone[0].verbatimHashes(), withoutEmptyEach(alone[0]).verbatimHashes()} {
				aliases[former.settings] = current.settings
				aliases[former.rows] = current.rows
				aliases[former.lookup] = current.lookup
			}
		}
	}
	maps.DeleteFunc(aliases, func(former, current string) bool { return former == current })
	return aliases
}

// chooseReportedHash returns the hash that a worker reports, where own is the verbatim hash of its config. It prefers
// that of a worker which states fewer defaults, because such a worker has no alias for own, and neither has an observer.
// They would otherwise see an edit during a rolling upgrade.
func chooseReportedHash(own string, members []Member, aliases map[string]string) string {
	resolve := func(hash string) string { return cmp.Or(aliases[hash], hash) }
	for _, member := range members {
		if member.Config != own && resolve(member.Config) == resolve(own) {
			return member.Config
		}
	}
	return own
}
