package flush

import (
	"context"
	"math/rand/v2"
	"strconv"
	"time"
)

// This variant of the take workload sets Recheck on seen, the hash that is copied. With longRecheck, a key never
// becomes due with time, so no periodic comparison can hide an entry that a partial round has wrongly skipped.
const (
	shortRecheck = 20 * time.Second
	longRecheck  = 1000 * time.Hour
)

const editOutlastsChange = "a partial round skips the edited row"

func newRecheckWorld(seed uint64, bug injectedBug) *world {
	rng := rand.New(rand.NewPCG(seed, 7))
	_, _, _, seen := takeMappings()
	seen.Recheck = oneOf(rng, MinScan, shortRecheck, longRecheck, longRecheck)
	seen.Missing = oneOf(rng, Keep, Delete, Delete)

	w := newTakeWorldWith(seed, bug, []Mapping{seen})
	w.takes.skipsDrains = rng.IntN(4) > 0
	if seen.Missing == Delete {
		w.takes.removedFields = make(map[int64]bool)
		w.events.mayPause = true // as in shapedWorlds
	}
	return w
}

// checkEditIsCorrected edits a row in SQL, and changes another field. The row must be corrected when its key is due,
// or after a drain.
func (w *world) checkEditIsCorrected() {
	m := w.takes.mappingOf("seen")
	if m == nil || m.Recheck == 0 || w.failed() {
		return
	}
	const editedID, changedID = 1, 2
	const newValue, wrongValue = 2, 3 // the workload only writes 0 and 1
	change := func(id int64) {
		w.command("HSET", "seen", strconv.FormatInt(id, 10), strconv.Itoa(newValue))
		for deadline := time.Now().Add(maxScanSleep); w.db.items.seen[id] != newValue && !w.failed(); w.settleTakes() {
			if time.Now().After(deadline) {
				w.failf("%s: the change to field %d isn't written", diverged, id)
			}
		}
	}
	change(editedID)

	w.db.items.seen[editedID] = wrongValue
	change(changedID)
	if w.db.items.seen[editedID] == wrongValue {
		w.log(noActor, editOutlastsChange, editedID)
	}

	if m.Recheck == longRecheck {
		_, _ = w.admin.job.Ledger.RequestScan(context.Background())
	}
	w.checkSeenConverges()
}
