package worker

import (
	"github.com/lockkeeper/lockkeeper/flush/internal/batch"
)

// A commitFilter selects the changes to report to Trace.Committed.
//
// An unchanged row is reported once per epoch, because an earlier worker may have crashed between writing and reporting
// it. It isn't reported again when another entry of its Redis key changes.
type commitFilter struct {
	// inDoubt has the identity hashes of repeated items whose rows a failed transaction may have corrected. If it
	// committed after all, the retry finds them unchanged.
	inDoubt map[uint64]bool
}

func (f *commitFilter) recordDoubt(changes []batch.Change) {
	if f.inDoubt == nil {
		f.inDoubt = make(map[uint64]bool)
	}
	for i := range changes {
		if change := &changes[i]; change.IsRepeated && change.AltersRow() {
			identity, _ := change.Item.Hashes()
			f.inDoubt[identity] = true
		}
	}
}

// selectNew returns the committed changes whose rows the hook may not know yet.
func (f *commitFilter) selectNew(changes []batch.Change) []batch.Change {
	var selected []batch.Change
	for i := range changes {
		change := &changes[i]
		// The statements of a dropped keyed update have run, and may have changed other rows.
		mayAlterRows := change.AltersRow() || (change.Is(batch.Drop, batch.MissingRow) && change.Route.IsCustom())
		if !mayAlterRows && change.Fate().Action != batch.Write {
			continue
		}
		wasInDoubt := f.clearDoubt(change)
		if mayAlterRows || !change.IsRepeated || wasInDoubt {
			selected = append(selected, *change)
		}
	}
	return selected
}

func (f *commitFilter) clearDoubt(change *batch.Change) (wasInDoubt bool) {
	if len(f.inDoubt) == 0 || change.Item == nil {
		return false
	}
	identity, _ := change.Item.Hashes()
	wasInDoubt = f.inDoubt[identity]
	delete(f.inDoubt, identity)
	return wasInDoubt
}
