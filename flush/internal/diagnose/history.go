package diagnose

import (
	"cmp"

	"github.com/lockkeeper/lockkeeper/flush/internal/configguard"
	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
)

// A History relates the job's mappings to those that a worker last ran.
type History struct {
	recorded    ledger.Mappings
	formerNames map[*route.Route]string
	meanings    map[string]configguard.Meaning // by former name
}

// NewHistory reads the history of the given mappings from the control hash.
func NewHistory(routes route.Routes, control ledger.Control) *History {
	h := &History{recorded: control.Mappings(), meanings: make(map[string]configguard.Meaning)}
	h.formerNames = routes.FormerNames(h.recorded.SettingsHashes, control.KeyPatterns())
	for _, m := range configguard.Recorded(control) {
		h.meanings[m.Mapping] = m
	}
	return h
}

// NameOf returns the name under which the job's state refers to a mapping.
func (h *History) NameOf(r *route.Route) string { return cmp.Or(h.formerNames[r], r.Name) }

// HasSameRows reports whether a worker has run the mapping with settings that yield the same rows in the same table.
func (h *History) HasSameRows(r *route.Route) bool {
	former := h.formerNames[r]
	m, isKnown := h.meanings[former]
	return h.recorded.SettingsHashes[former] == r.RowsHash && (!isKnown || m.Table == r.Table.Name)
}

// hasSameLookup reports whether a worker has run the mapping with the same patterns, table and primary key. The record
// of an older release doesn't show an edit of the primary key.
func (h *History) hasSameLookup(r *route.Route) bool {
	former := h.formerNames[r]
	if hash, isKnown := h.recorded.LookupHashes[former]; isKnown {
		return hash == r.LookupHash
	}
	m, isKnown := h.meanings[former]
	current := configguard.Of(r)
	return isKnown && m.Table == current.Table && m.Keys == current.Keys && m.Names == current.Names
}

// hasSameChangedSet reports false if the mapping is known to have run with another changed set, or with none.
func (h *History) hasSameChangedSet(r *route.Route) bool {
	m, isKnown := h.meanings[h.NameOf(r)]
	return !isKnown || m.ChangedSet == r.ChangedSet
}

// hasVisibleEdit reports whether the job's state shows that the mapping is new or edited. It doesn't record every
// setting: except and no_row, for example, only change the hash of all mappings.
func (h *History) hasVisibleEdit(r *route.Route) bool {
	m, isKnown := h.meanings[h.NameOf(r)]
	return !h.HasSameRows(r) || !h.hasSameChangedSet(r) || isKnown && m.IsTaken != r.Take
}

// listUnedited returns the mappings without a visible edit. hasInvisibleEdit means that one of them must have been
// edited nevertheless. hash returns the config hash of a job that has only the given mappings.
func (h *History) listUnedited(routes route.Routes, hash func(route.Routes) string) (unedited route.Routes, hasInvisibleEdit bool) {
	isUnrecorded := h.recorded.ConfigHash == "" // then a worker assumes no edit either, and ends no pause
	if isUnrecorded || h.recorded.ConfigHash == hash(routes) {
		return routes, false
	}

	// The hashes are comparable only if no recorded mapping was removed or visibly edited. New ones don't matter.
	unedited = routes.Filter(func(r *route.Route) bool { return !h.hasVisibleEdit(r) })
	isComparable := len(unedited) == len(h.recorded.SettingsHashes)
	return unedited, isComparable && h.recorded.ConfigHash != hash(unedited)
}
