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
		i := slices.IndexFunc(active.Scans, func(scan ScanResult) bool { return scan.Table == m.Name })
		if i < 0 {
			continue
		}
		scan := &active.Scans[i]
		if !m.Take && control.IsOmitted(scan.ChangedSet, m.Keys) {
			names = append(names, m.Name)
			continue
		}

		// The scans of a shared changed set can be empty, because any of its mappings may consume it.
		patterns := m.Keys + " " + m.Entries // as in route.Route.Patterns
		hasMatched := control.HasAnyMatched(patterns) || control.WasListed(scan.ChangedSet, m.Keys)
		if hasMatched || scan.Trouble != "" || scan.Keys+scan.Gone+scan.Ignored > 0 {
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
