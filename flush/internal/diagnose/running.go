package diagnose

import (
	"slices"

	"github.com/lockkeeper/lockkeeper/flush/internal/route"
	"github.com/lockkeeper/lockkeeper/internal/flushstate"
)

// A Worker holds what the active worker has reported.
type Worker struct {
	// NothingFits names the mappings that have found no matching data, each with the reason for one entry, or "".
	NothingFits map[string]string
}

// CheckRunning reports the mappings that have failed as they are configured now, and so would fail again. A worker sees
// mistakes that no sample shows, such as a CHECK constraint. An edited mapping may be the fix, so only its sample counts.
//
// configHash is the hash of all mappings, and active is nil if no worker is active.
func (d *Diagnosis) CheckRunning(configHash string, active *Worker) {
	pauses := d.Control.Pauses()
	for _, r := range d.History.listUnedited(d.Job.Routes, configHash) {
		name := d.History.NameOf(r)
		pause := pauses[name]
		isStale := pause.Retries && active == nil // the next worker retries the mapping
		if pause.Auto && !isStale {
			d.add(r, flushstate.KindPause, flushstate.Finding{
				Code:      flushstate.CodeAutoPause,
				IsWarning: true,
				Problem:   "a worker has paused this mapping, and its settings are unchanged: " + pause.Reason,
				Remedy:    "correct the mapping, the table or the data; flush status shows how to resume it",
			})
		}

		if active == nil {
			continue
		}
		reason, nothingFits := active.NothingFits[name]
		if nothingFits {
			d.reportNothingFits(r, reason)
		}
	}
}

// reportNothingFits adds the worker's finding in place of a note about the sample, unless a warning has the cause.
func (d *Diagnosis) reportNothingFits(r *route.Route, reason string) {
	if d.hasWarnedOf(r, flushstate.CodeNothingFits, "") || d.hasWarnedOf(r, flushstate.CodeKeyType, "") {
		return
	}
	d.Findings = slices.DeleteFunc(d.Findings, func(f flushstate.Finding) bool {
		return f.Mapping == r.Name && f.Code == flushstate.CodeNothingFits
	})

	problem := "the active worker runs this mapping, and finds no matching data"
	if reason != "" {
		problem += ": " + reason
	}
	d.add(r, flushstate.KindUnwritten, flushstate.Finding{
		Code:        flushstate.CodeNothingFits,
		IsWarning:   true,
		Problem:     problem,
		Consequence: "it writes nothing",
		Remedy:      adviseOnIgnored(r),
	})
}
