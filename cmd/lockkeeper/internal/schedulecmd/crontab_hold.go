package schedulecmd

import (
	"errors"
	"fmt"
	"sync/atomic"
)

// While Redis is down, a job can't be paused, so an operator removes its entry instead. But the reload of a crontab
// needs Redis to register the job names, and the old job would catch up first.
//
// Such a job is held rather than removed. It then still knows its last tick and its pause if the entry comes back.

var errHeld = errors.New("its entry was removed or edited, and the reload is waiting for Redis")

// An entryHold stops the runs of the crontab entries that a pending reload lacks. It is safe for concurrent use.
type entryHold struct {
	pending atomic.Pointer[map[string]bool] // the entryIDs of the pending version; nil if there is none
}

// allowOnly holds all entries but those of f.
func (h *entryHold) allowOnly(f scheduleFile) {
	ids := make(map[string]bool)
	for _, id := range f.entryIDs() {
		ids[id] = true
	}

	h.pending.Store(&ids)
}

func (h *entryHold) release() { h.pending.Store(nil) }

func (h *entryHold) holds(id string) bool {
	pending := h.pending.Load()
	return pending != nil && !(*pending)[id]
}

// entryIDs identifies each job of a crontab by its line, variables and limits, without the help of Redis. The jobs of
// a config file get "".
func (f scheduleFile) entryIDs() []string {
	ids := make([]string, len(f.Jobs))
	copies := make(map[string]int)
	for i := range f.Jobs {
		if job := &f.Jobs[i]; job.Line != nil {
			entry := fmt.Sprintf("%s %s %d %s", job.Line.VariantName, job.Timeout, job.CatchUp, job.CatchUpWithin)
			copies[entry]++
			ids[i] = fmt.Sprintf("%s %d", entry, copies[entry])
		}
	}

	return ids
}
