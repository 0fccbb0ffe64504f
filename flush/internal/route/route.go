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
	Name      string // see flush.Names
	Rank      int    // place in the order of the mappings
	Hash      string // of the mapping's settings
	RowsHash  string // of those that decide its rows
	Patterns  string // of the keys, and of the names in them
	OwnPrefix string // of Lockkeeper's own keys

	Mapper   *rows.Mapper
	Table    *dialect.Table
	KeysOnly *dialect.Table // the same table without the columns after the key

	// Family lists the routes that share the same Redis keys, including this one. See Reader.
	Family Routes

	// The kind of the mapping follows from these facts, and from Mapper.ExactKey.
	OwnsRows            bool // the rows of a key are deleted with it
	WouldOwnRows        bool // it would own its rows if no other mapping inserted into its table
	IsMirror            bool // it owns its rows, and a write replaces all their values
	ReplacesSet         bool // a key is read whole, and the rows of its removed elements are deleted
	DeletesEntries      bool // the key is not exact, and yet the rows of its removed entries are deleted
	Verbatim            bool // values are read as the first releases read them
	IsPaged             bool // a key is read in pages, and each field, member or element gives a row of its own
	HasPath             bool // a key, field, member or element gives a row for each element of an array or map in its JSON
	IsPolled            bool // the worker looks for changes although the mapping has no Scan
	IsSearched          bool // a scan goes through its keys, and not only through the set Changed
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

func (r *Route) matchBy(match func(*rows.Pattern, string) ([]string, bool), key string) (parts []string, matches bool) {
	if strings.HasPrefix(strings.TrimPrefix(key, "{"), r.OwnPrefix) {
		own := key[:strings.Index(key, r.OwnPrefix)+len(r.OwnPrefix)]
		if !strings.HasPrefix(r.Mapper.Keys.Literals[0], own) {
			return nil, false
		}
	}
	return match(r.Mapper.Keys, key)
}

// TakerOf returns the first route of the family that takes a field or member with this name, and prefers a direct
// match. If none does, it returns r and its reason.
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

// WriterOf is TakerOf for items that stay in Redis. It returns the route that writes or parks the item, or nil.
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

// DeletableShare returns the fraction of keys whose rows one scan may delete. There is no limit with Follow and
// DeletesMissing, where a scan catches up on missed notifications. Nor is there a default limit when entries are deleted,
// because Redis removes a key along with its last entry.
func (r *Route) DeletableShare() float64 {
	if (r.Follow && r.DeletesMissing) || (r.ScanDeletes == 0 && r.FamilyDeletesEntries()) {
		return 1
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
	case r.Table.Write == dialect.Insert, !r.Mapper.ExactKey && !r.Mapper.HasValue(nil):
		return "its new entries never change an existing row"
	}
	return ""
}

// NeedsLoad reports whether keys that Redis has lost, or has in an older state, would harm the rows.
func (r *Route) NeedsLoad() bool { return r.WhyNoLoad() == "" }
