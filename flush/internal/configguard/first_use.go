package configguard

import (
	"encoding/json"
	"slices"

	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
)

// A prefix doesn't separate the application's Redis keys, so a staging job on production's Redis would consume most of
// production's entries. Consumed keys therefore belong to the database that consumed them first. This file decides
// which that was, and does no I/O.

// A keySet describes the data that a mapping consumes.
type keySet struct {
	Source Meaning  `json:"source"` // only the settings that select the data
	Except []string `json:"except,omitempty"`
}

// Consumes reports whether a mapping removes anything that another job may need: entries, or members of a dirty set.
func Consumes(r *route.Route) bool { return r.Take || r.HasChangedSet() }

func keySetOf(r *route.Route) keySet {
	except := lists.Map(r.Except, func(exception *rows.Pattern) string { return exception.Text })
	return keySet{Source: sourceOf(Of(r)), Except: except}
}

func sourceOf(m Meaning) Meaning {
	return Meaning{
		Keys: m.Keys, Names: m.Names, Type: m.Type, Fields: m.Fields, NameTypes: m.NameTypes,
		IsTaken: m.IsTaken, ChangedSet: m.ChangedSet,
	}
}

func (k keySet) encode() string {
	text, _ := json.Marshal(k) // a keySet has no field that can fail to encode
	return string(text)
}

// overlaps reports whether two mappings would take the same entries or changes from each other.
func (k keySet) overlaps(other keySet) bool {
	bothConsume := k.Source.IsTaken && other.Source.IsTaken || k.Source.sharesSetWith(other.Source)
	return bothConsume && k.Source.sharesKeysWith(other.Source) && !k.excepts(other) && !other.excepts(k)
}

// excepts reports whether one of k's exceptions covers all of the other's keys.
func (k keySet) excepts(other keySet) bool {
	return slices.ContainsFunc(k.Except, func(exception string) bool {
		return parseStoredPattern(exception).Covers(other.Source.parseKeys())
	})
}

// A period bounds when some keys were first consumed, in microseconds by the Redis clock:
//
//	Earliest  Latest  Meaning
//	5         0       the mapping has existed since 5, and has consumed nothing
//	7         7       a worker saw it consume its first entry at 7
//	0         9       it has run since before these times were recorded, and had consumed by 9
type period struct {
	Earliest int64 `json:"earliest"`
	Latest   int64 `json:"latest,omitempty"`
}

func (p period) hasConsumed() bool { return p.Latest != 0 }
func (p period) isUndated() bool   { return p.Earliest == 0 }

// precedes reports whether p is certainly first. Of two mappings that have consumed nothing, that is the older one.
func (p period) precedes(other period) bool {
	switch {
	case other.isUndated():
		return false
	case other.hasConsumed():
		return p.hasConsumed() && p.Latest < other.Earliest
	default:
		return p.hasConsumed() || p.Earliest < other.Earliest
	}
}

// A firstUse says when a job first consumed a keySet.
type firstUse struct {
	Keys      keySet `json:"keys"`
	When      period `json:"when"`
	IsCurrent bool   `json:"current,omitempty"` // a mapping still consumes exactly these keys

	// YieldedTo is the identity of a database that had consumed the keys before this job consumed any. That stays known
	// even if a release that records no times runs in between.
	YieldedTo string `json:"yielded_to,omitempty"`
}

// firstUses is a job's history. An edit adds to it, so that a mapping which gains a field or loses an exception keeps
// its precedence for the old keys, but gains none for the new ones.
type firstUses []firstUse

func readFirstUses(c ledger.Control) (uses firstUses) {
	_ = json.Unmarshal([]byte(c.FirstUses()), &uses) // an unreadable history counts as none
	return uses
}

// encode returns "" for an empty history.
func (uses firstUses) encode() string {
	if len(uses) == 0 {
		return ""
	}
	text, _ := json.Marshal(uses) // a firstUse has no field that can fail to encode
	return string(text)
}

func (uses firstUses) overlapping(keys keySet) firstUses {
	return slices.DeleteFunc(slices.Clone(uses), func(use firstUse) bool { return !use.Keys.overlaps(keys) })
}

func (uses firstUses) haveConsumed() bool {
	return slices.ContainsFunc(uses, func(use firstUse) bool { return use.When.hasConsumed() })
}

// precede reports whether one of the uses precedes all of the others.
func (uses firstUses) precede(others firstUses) bool {
	return slices.ContainsFunc(uses, func(use firstUse) bool {
		return !slices.ContainsFunc(others, func(other firstUse) bool { return !use.When.precedes(other.When) })
	})
}

// A contest holds the histories of two jobs for the keys that both consume. It is empty if there are none.
type contest struct{ ours, theirs firstUses }

func (c contest) exists() bool     { return len(c.ours) > 0 && len(c.theirs) > 0 }
func (c contest) areWeFirst() bool { return c.exists() && c.ours.precede(c.theirs) }

func (c contest) areTheyFirst(theirDatabase string) bool {
	if !c.exists() || c.areWeFirst() {
		return false
	}
	hasYielded := slices.ContainsFunc(c.ours, func(use firstUse) bool { return use.YieldedTo == theirDatabase })
	return c.theirs.precede(c.ours) || hasYielded && c.theirs.haveConsumed()
}

// contestWith compares the keys of one of our mappings with a mapping that another job has registered.
func (uses firstUses) contestWith(ours keySet, registered Meaning, theirControl ledger.Control) contest {
	if !ours.Source.sharesKeysWith(registered) {
		return contest{}
	}
	theirUses := readFirstUses(theirControl)
	theirs, isDated := theirUses.find(registered)
	if !isDated || !ours.overlaps(theirs) {
		return contest{}
	}
	return contest{ours: uses.overlapping(theirs), theirs: theirUses.overlapping(ours)}
}

// find returns the keys of a registered mapping. Unless they are found, they lack its exceptions. The current uses come
// first in a history, but while an edit is paused, the registry still has the former mapping.
func (uses firstUses) find(registered Meaning) (keys keySet, found bool) {
	keys = keySet{Source: sourceOf(registered)}
	wanted := keys.encode()
	for _, use := range uses {
		if use.Keys.Source.Keys == registered.Keys && (keySet{Source: use.Keys.Source}).encode() == wanted {
			return use.Keys, true
		}
	}
	return keys, false
}
