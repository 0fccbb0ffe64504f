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
	h.formerNames = routes.FormerNames(h.recorded.SettingsHashes)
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
