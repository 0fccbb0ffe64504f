package route

import (
	"context"
	"database/sql"
	"slices"
	"strings"
	"sync/atomic"
	"time"
	"unicode/utf8"

	"github.com/lockkeeper/lockkeeper/flush/internal/dialect"
	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
	"github.com/lockkeeper/lockkeeper/flush/internal/value"
)

// A Route is a compiled mapping. It is immutable, except for HasFoundRow.
type Route struct {
	Name      string // the mapping's name; see flush.Names
	Rank      int    // the mapping's index in the job's list of mappings
	Hash      string // hash of the mapping's settings
	RowsHash  string // hash of only the settings that determine its rows
	Patterns  string // the key pattern and the entry name pattern, separated by a space
	OwnPrefix string // the prefix of Lockkeeper's own Redis keys

	Mapper   *rows.Mapper
	Table    *dialect.Table
	KeysOnly *dialect.Table // the same table with only its primary key columns

	// Family lists the routes that share the same Redis keys, including this one. See Reader.
	Family Routes

	// These properties are derived from the settings. Together with Mapper.ExactKey, they define the mapping's behavior.
	OwnsRows            bool // the rows of a key are deleted with it
	WouldOwnRows        bool // it would own its rows if no other mapping inserted into its table
	IsMirror            bool // it owns its rows, and a write replaces all their values
	ReplacesSet         bool // a key is read whole, and the rows of its removed elements are deleted
	DeletesEntries      bool // the rows of removed entries are deleted, in a mapping without Mapper.ExactKey
	Verbatim            bool // values are read as the first releases read them
	IsPaged             bool // a key is read in pages, and each field, member or element gives a row of its own
	HasPath             bool // a key, field, member or element gives a row for each element of an array or map in its JSON
	IsPolled            bool // the worker looks for changes although the mapping has no Scan
	IsSearched          bool // scans search the keyspace for its keys, instead of only reading the Changed set
	IgnoresOrder        bool // a value may be written after newer ones
	DropsNoRow          bool // it only updates, and drops values whose row does not exist
	DropsMissingParents bool // it inserts rows, and drops values whose parent row is missing

	// These are settings of flush.Mapping.
	Take, Follow, Create         bool
	DeletesMissing, ParksMissing bool
	TakesFromRight               bool
	Changed, Group               string
	Scan                         time.Duration
	ScanDeletes                  float64
	SQL                          []string
	Func                         func(ctx context.Context, tx *sql.Tx, keys []string, rows [][]any) error

	HasFoundRow atomic.Bool // a worker has written a row of the mapping, as far as this process knows
}

// Unmapped is the route of consumed items that match none of the current mappings.
var Unmapped = &Route{Rank: -1, Table: &dialect.Table{}}

// Reader returns the route that finds and reads the Redis keys on behalf of r's whole family.
func (r *Route) Reader() *Route { return r.Family[0] }

// InsertsRows reports whether the worker's own statements insert rows for the mapping.
func (r *Route) InsertsRows() bool { return !r.IsCustom() && r.Table.Write != dialect.Update }

// IsCustom reports whether the user's own code writes the rows.
func (r *Route) IsCustom() bool { return len(r.SQL) > 0 || r.Func != nil }

// FamilyDeletesEntries reports whether one of the mappings that share the keys has DeletesEntries.
func (r *Route) FamilyDeletesEntries() bool {
	return slices.ContainsFunc(r.Family, func(member *Route) bool { return member.DeletesEntries })
}

// NamesOneRow reports whether the mapping says which single row an entry changes.
func (r *Route) NamesOneRow() bool { return !r.IsCustom() && !r.HasPath && len(r.Table.Key) > 0 }

// HasDigests reports whether Redis keeps a digest of each key.
func (r *Route) HasDigests(c ledger.Control) bool {
	if r.Mapper.Type == rows.Stream {
		return false
	}
	return r.Scan > 0 || (r.IsPolled && r.Changed == "") || c.HasDigests(r.Name)
}

// ScanDelay returns how long an unmarked change can wait for the next scan, or 0 if the worker is notified or polls.
func (r *Route) ScanDelay() time.Duration {
	if r.Follow || r.Changed != "" {
		return 0
	}
	return r.Scan
}

// StaysWhenTaken reports whether a key is still there when all its items are taken.
func (r *Route) StaysWhenTaken() bool { return r.Mapper.KeepsKeys || r.Mapper.Type == rows.Stream }

// Match returns the parts of a key that matches the mapping's pattern. Lockkeeper's own keys match only a pattern that
// begins with their prefix.
func (r *Route) Match(key string) (parts []string, matches bool) {
	return r.matchBy((*rows.Pattern).Match, key)
}

// A matchFunc is one of the methods of rows.Pattern that match a key.
type matchFunc func(p *rows.Pattern, key string) (parts []string, matches bool)

// matchBy applies match to the key, unless the key is one of Lockkeeper's own and the pattern doesn't explicitly start
// with their prefix. That prefix may follow the opening brace of a hash tag.
func (r *Route) matchBy(match matchFunc, key string) (parts []string, matches bool) {
	if strings.HasPrefix(strings.TrimPrefix(key, "{"), r.OwnPrefix) {
		own := key[:strings.Index(key, r.OwnPrefix)+len(r.OwnPrefix)]
		if !strings.HasPrefix(r.Mapper.Keys.Literals[0], own) {
			return nil, false
		}
	}
	return match(r.Mapper.Keys, key)
}

// TakerOf returns the route in r's family that consumes the field or member with this name. It prefers a direct match
// to one that stretches a {name*} placeholder. If no route accepts the name, it returns r and the reason why r rejects
// it.
func (r *Route) TakerOf(name string) (*Route, *rows.BadValue) {
	var stretched *Route
	for _, other := range r.Family {
		if other.Mapper.CheckName(name) != nil {
			continue
		}
		if len(r.Family) == 1 || other.Mapper.MatchesNameDirectly(name) {
			return other, nil
		}
		if stretched == nil {
			stretched = other
		}
	}
	if stretched != nil {
		return stretched, nil
	}
	return r, r.Mapper.CheckName(name)
}

// WriterOf returns the route in r's family that writes or parks the field or member with this name, or nil if the name
// is ignored. It is meant for mappings without Take.
func (r *Route) WriterOf(name string) *Route {
	for _, other := range r.Family {
		if other.Mapper.MatchesNameDirectly(name) {
			return other
		}
	}
	for _, other := range r.Family {
		if other.Mapper.MatchesName(name) {
			return other
		}
	}
	if IsSerialized(name) {
		return r.Reader()
	}
	return nil
}

// IsSerialized reports whether name is binary or serialized. Such a name must be reported even if it matches no pattern,
// because its decoded form might.
func IsSerialized(name string) bool {
	return !utf8.ValidString(name) || value.DetectSerializer(name) != ""
}

// DeletableShare returns the fraction of keys whose rows one scan may delete.
func (r *Route) DeletableShare() float64 {
	const unlimited = 1
	if r.Follow && r.DeletesMissing { // the scan catches up on missed notifications
		return unlimited
	}
	if r.ScanDeletes == 0 && r.FamilyDeletesEntries() { // Redis removes a key along with its last entry
		return unlimited
	}
	return r.ScanDeletes
}

// DeletesRowsOf reports whether the rows of a marked key are deleted if the key does not exist.
func (r *Route) DeletesRowsOf(m ledger.Mark) bool {
	return (r.OwnsRows && (m.IsDelete() || r.DeletesMissing)) || r.FamilyDeletesEntries()
}

// WhyNoLoad explains why the mapping is safe without a load after Redis was emptied. It returns "" if it needs one.
func (r *Route) WhyNoLoad() string {
	switch {
	case r.Take:
		return "its entries are consumed, so loaded entries would be written twice"
	case r.Mapper.Type == rows.Stream:
		return "new stream entries never overwrite a row"
	case r.IsCustom(), r.DeletesEntries:
		return ""
	case r.Table.Write == dialect.Insert, r.entriesHaveNoValue():
		return "its new entries never change an existing row"
	}
	return ""
}

// entriesHaveNoValue reports whether the mapping writes individual entries that carry no data besides a primary key.
func (r *Route) entriesHaveNoValue() bool { return !r.Mapper.ExactKey && !r.Mapper.HasValue(nil) }

// NeedsLoad reports whether keys that Redis has lost, or has in an older state, would harm the rows.
func (r *Route) NeedsLoad() bool { return r.WhyNoLoad() == "" }
