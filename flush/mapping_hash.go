package flush

import (
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"maps"
	"slices"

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

// withoutDefaults returns a copy of the mapping that doesn't state the defaults of Each.Oldest and Absent. The default
// merge rule, Column.Overwrite, is never encoded.
func (m Mapping) withoutDefaults() Mapping {
	m = m.withoutMappingDefaults()
	if m.Take || m.Write != Update || m.Absent != "" {
		return m
	}

	m.Columns = slices.Clone(m.Columns)
	for i, c := range m.Columns {
		if c.Absent == AbsentNull {
			m.Columns[i].Absent = ""
		}
	}
	return m
}

// withoutMappingDefaults is like withoutDefaults, but leaves the columns alone.
func (m Mapping) withoutMappingDefaults() Mapping {
	if each := m.each(); each.Oldest == Left {
		each.Oldest = ""
		m.Each = &each
	}

	// In other mappings, AbsentNull can make a difference; see absent and isPlain.
	if !m.Take && m.Write == Update && m.Absent == AbsentNull {
		m.Absent = ""
	}
	return m
}

// hashAliases maps the hashes that an equivalent config may have left in Redis to those of mappings. That config may
// have had no Each before it stated Oldest, or have run on a release that hashed stated defaults. A worker's report
// also has the verbatim hash, in 0.17 and in this version.
func hashAliases(mappings []Mapping) map[string]string {
	withoutEmptyEach := func(m Mapping) Mapping {
		m = m.withoutDefaults()
		if m.Take && m.source() == Lists && m.each() == (Each{}) {
			m.Each = nil
		}
		return m
	}
	spellings := [][]Mapping{
		mappings,
		lists.Map(mappings, Mapping.withoutMappingDefaults),
		lists.Map(mappings, withoutEmptyEach),
	}

	aliases := make(map[string]string)
	for _, spelling := range spellings {
		aliases[hashVerbatim(spelling...)] = hashMappings(mappings...)
		for i, m := range spelling {
			former, current := m.verbatimHashes(), mappings[i].withoutDefaults().verbatimHashes()
			aliases[former.settings] = current.settings
			aliases[former.rows] = current.rows
			aliases[former.lookup] = current.lookup
		}
	}
	maps.DeleteFunc(aliases, func(former, current string) bool { return former == current })
	return aliases
}
