package flush

import (
	"context"
	"slices"

	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
)

// findNeverMatched returns Status.NeverMatched. An empty scan isn't enough: the keys may have been consumed or have
// expired, and with Follow, the last scan can predate the first key.
func (e *Engine) findNeverMatched(ctx context.Context, s *Status, control ledger.Control) []string {
	if slices.ContainsFunc(s.Losses, func(loss Loss) bool { return loss.Kind == ledger.LossOfKeys }) {
		return nil // the records of earlier matches are lost too
	}

	var names []string
	var copying []RecordedMapping
	active, _ := s.activeWorker()
	for _, m := range s.Recorded {
		set := changedSetOf(active.Scans, m.Name)
		if !m.Take && control.IsOmitted(set, m.Keys) {
			names = append(names, m.Name)
			continue
		}
		if control.WasListed(set, m.Keys) { // its own scans can be empty, because any mapping of the set may consume it
			continue
		}

		patterns := m.Keys + " " + m.Entries // as in route.Route.Patterns
		if !hasEmptyScan(active.Scans, m.Name) || control.HasAnyMatched(patterns) {
			continue
		}
		if m.Take {
			names = append(names, m.Name)
		} else if !e.hasWrittenRows(control, m.Name) {
			copying = append(copying, m)
		}
	}
	return append(names, e.findUntraced(ctx, s, copying)...)
}

// hasWrittenRows reports whether a mapping has ever written rows. If the engine has the mapping, that includes the rows
// written under a former name.
func (e *Engine) hasWrittenRows(control ledger.Control, mapping string) bool {
	return control.WasEverProved(mapping) || slices.ContainsFunc(e.job.Routes, func(r *route.Route) bool {
		return r.Name == mapping && control.IsAnyProved(r.Hash)
	})
}

// changedSetOf returns the name of a mapping's changed set, or "" if it has none or hasn't been scanned.
func changedSetOf(scans []ScanResult, mapping string) string {
	for _, scan := range scans {
		if scan.Table == mapping {
			return scan.ChangedSet
		}
	}
	return ""
}

func hasEmptyScan(scans []ScanResult, mapping string) bool {
	return slices.ContainsFunc(scans, func(scan ScanResult) bool {
		return scan.Table == mapping && scan.Trouble == "" && scan.Keys+scan.Gone+scan.Ignored == 0
	})
}

// findUntraced returns the names of the suspects, all without Take, whose keys have left no trace in Redis.
func (e *Engine) findUntraced(ctx context.Context, s *Status, suspects []RecordedMapping) []string {
	if len(suspects) == 0 {
		return nil
	}

	names := lists.Map(suspects, func(m RecordedMapping) string { return m.Name })
	traces, err := e.job.Ledger.ReadTraces(ctx, names)
	if err != nil {
		return nil // the status is still valid without this advice
	}
	if !traces.WasMarked {
		return names
	}

	var untraced, patterns []string
	for _, m := range suspects {
		if m.Type != rows.Stream && traces.Digests[m.Name] == 0 { // streams have no digests
			untraced = append(untraced, m.Name)
			patterns = append(patterns, m.Keys)
		}
	}

	mayOwnMark := func(m RecordedMapping) bool { return !m.Take && !slices.Contains(patterns, m.Keys) }
	if !slices.ContainsFunc(s.Recorded, mayOwnMark) {
		return nil // the mark was for one of the suspects
	}
	return untraced
}
