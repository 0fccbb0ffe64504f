package sink

import (
	"errors"

	"github.com/lockkeeper/lockkeeper/flush/internal/batch"
)

// A changeError is an error of a mapping's sql, with the change for which it was running.
type changeError struct {
	error
	change *batch.Change
}

func (e changeError) Unwrap() error { return e.error }

// FindSuspect returns the index of the change that probably made Write fail in a mapping's sql. mapping is the name in
// the error, or "" if it has none, as when a deferred constraint rejects the commit.
//
// The result may be wrong, so a change must fail on its own before it counts as rejected.
func (s *SQL) FindSuspect(changes []batch.Change, mapping string, rejection error) (index int, ok bool) {
	suspect := s.findSuspect(changes, mapping, rejection)
	for i := range changes {
		if &changes[i] == suspect {
			return i, true
		}
	}
	return 0, false
}

func (s *SQL) findSuspect(changes []batch.Change, mapping string, rejection error) *batch.Change {
	if known, ok := errors.AsType[changeError](rejection); ok {
		return known.change
	}

	for _, r := range routesOf(changes) {
		if len(r.SQL) == 0 || (mapping != "" && r.Name != mapping) {
			continue
		}
		statements, err := s.statementsOf(r)
		if err != nil {
			continue
		}
		write := collectWrite(r, changes)
		if row, ok := statements.FindQuotedRow(rejection, write.Rows); ok {
			return write.sources[row]
		}
	}
	return nil
}
