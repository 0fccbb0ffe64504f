package flush

import (
	"context"
	"slices"
	"strings"
)

// This file simulates deploys: config changes, a worker with the wrong database URL, and a second job on the same keys.

// deploy starts a rolling deploy of a new config. Running workers keep the old one.
func (w *world) deploy(event string, config []Mapping) {
	w.log(noActor, event, nil)
	w.events.previousConfig, w.events.config = w.events.config, config
	w.events.wasEdited = true
	w.electAnother()
}

// deployEdit deploys a change to a table's mapping, if the job has one.
func (w *world) deployEdit(event, table string, edit func(m *Mapping)) {
	config := slices.Clone(w.events.config)
	i := indexOfTable(config, table)
	if i < 0 {
		return
	}

	m := &config[i]
	m.Key, m.Columns = slices.Clone(m.Key), slices.Clone(m.Columns)
	edit(m)
	w.deploy(event, config)
}

// reinterpretKeys deploys a config that treats running totals as deltas, or the reverse.
func (w *world) reinterpretKeys(event string) {
	w.events.mayPause = true
	counters := oneOf(w.rng, "views", "hits")
	switch event {
	case takeAdded:
		w.deployEdit(event, "seen", func(m *Mapping) { m.Take, m.Columns[0].Merge = true, Add })
	case takeRemoved:
		w.deployEdit(event, counters, func(m *Mapping) { m.Take, m.Columns[0].Merge = false, "" })
	case addRemoved:
		w.deployEdit(event, counters, func(m *Mapping) { m.Columns[0].Merge, m.Columns[0].Overwrite = "", true })
	}
}

// toggleUnrelatedMapping adds or removes a mapping that shares no keys or table with the others.
func (w *world) toggleUnrelatedMapping() {
	config := slices.DeleteFunc(slices.Clone(w.events.config), func(m Mapping) bool { return m.Table == "other" })
	if len(config) == len(w.events.config) {
		other := config[0]
		other.Keys = "other-" + other.Keys
		other.Table = "other"
		config = append(config, other)
	}
	w.deploy(unrelatedEdit, config)
}

// addSecondMapping gives a table a second mapping, sometimes while the operator has paused the table. If the first
// mapping is a mirror, it would stop deleting rows.
func (w *world) addSecondMapping() {
	const keyPrefix = "more-"
	config := w.events.config
	second := oneOf(w.rng, config...)
	if w.takes == nil {
		second = *w.randomKey().mapping
	}
	alreadyAdded := slices.ContainsFunc(config, func(m Mapping) bool { return strings.HasPrefix(m.Keys, keyPrefix) })
	if alreadyAdded || second.Source == Streams || second.Missing == Delete {
		return
	}

	if w.oneIn(2) && w.events.pausedAtFence == nil {
		cfg := w.admin.cfg
		cfg.Mappings = config
		err := w.newEngine(nil, cfg).Pause(context.Background(), Pause{Table: second.Table, Reason: "an operator"})
		w.log(noActor, tablePaused, err)
		w.events.pausedAtFence = map[string]uint64{second.Table: w.lastFence}
	}

	w.events.mayPause = w.events.mayPause || !second.Take
	second.Keys = keyPrefix + second.Keys
	second.Missing, second.ScanDeletes = Keep, 0
	w.deploy(secondMapping, append(slices.Clone(config), second))
}

// wrongColumn is a column that matches no counter's ID.
const wrongColumn = "other_id"

// deployWrongKey gives views the wrong primary key and no_row: drop, and then increments many of its counters.
func (w *world) deployWrongKey() {
	w.deployEdit(wrongKey, "views", func(m *Mapping) {
		m.Key[0] = Column{Name: wrongColumn, Field: "id", Type: Int64}
		m.NoRow = NoRowDrop
	})

	views := w.takes.mappingOf("views")
	for id := int64(101); id < 160; id++ {
		if views != nil && id%rejectedEvery != 0 {
			w.increment(views, account{"views", id}, 1)
		}
	}
}

// loadConfig gives a starting worker the current config or, sometimes, the previous one.
func (w *world) loadConfig(p *process) {
	config := w.events.config
	if w.events.previousConfig != nil && w.oneIn(5) {
		config = w.events.previousConfig
	}
	if !p.hasConfig(config) || w.oneIn(2) {
		p.cfg.Mappings = config
		p.engine = w.newEngine(p, p.cfg) // a restart, which discards in-memory state
	}
	w.injectBugAtStart(p)
}

func (p *process) hasConfig(config []Mapping) bool {
	return hashMappings(p.cfg.Mappings...) == hashMappings(config...)
}

// revertConfig restores the original config, as status advises after each of these changes.
func (w *world) revertConfig() {
	w.events.config = w.admin.cfg.Mappings
	w.events.previousConfig = nil
	for _, p := range w.workers {
		if !p.hasConfig(w.events.config) {
			w.crash(p)
		}
	}
}

// startWorkerOnClone starts a worker whose URL points to a clone of the job's database.
func (w *world) startWorkerOnClone(clone *simDB) {
	if w.events.cloneWorker == nil {
		w.events.cloneWorker = &process{world: w, name: "clone", cfg: w.workers[0].cfg}
	}
	p := w.events.cloneWorker
	if p.running {
		return
	}

	w.log(noActor, workerOnClone, clone.location)
	p.db = clone
	p.fence = w.lastFence + 1
	p.engine = w.newEngine(p, p.cfg)
	w.startTerm(p)
}

// startOtherJob starts a worker of a second job that has the same take mappings. Both jobs write to the same tables,
// but the simulation stores their contributions separately.
func (w *world) startOtherJob() {
	if w.events.otherJob == nil {
		cfg := w.workers[0].cfg
		cfg.Job = "other"
		cfg.Mappings = slices.DeleteFunc(slices.Clone(w.takes.mappings), func(m Mapping) bool { return !m.Take })
		if len(cfg.Mappings) == 0 {
			return
		}
		w.events.otherJob = w.newProcess("other job", cfg)
		w.events.otherJob.db = &simDB{location: w.db.location, items: newItemTables()}
		w.events.otherAdmin = w.newEngine(nil, cfg)
	}

	if p := w.events.otherJob; !p.running {
		w.events.mayPause = true
		p.fence++
		w.startTerm(p)
	}
}

// renameJob stops all workers, and starts one under the other job name.
func (w *world) renameJob() {
	if !w.admin.job.Routes.Takes() {
		return
	}
	w.log(noActor, jobRenamed, nil)
	w.sendHeartbeats()
	w.crashAll()
	for len(w.delayed) > 0 { // the next job assumes that no request is delayed beyond MemberTimeout
		w.deliverDelayed()
	}

	w.events.isRenamed = !w.events.isRenamed
	w.electAnother()
}

// endOtherJob gives the two jobs time to detect each other, checks that they did, and stops the second one.
func (w *world) endOtherJob() {
	other := w.events.otherJob
	if other == nil {
		return
	}
	for range 4 {
		w.startOtherJob()
		w.runFor(MemberTimeout / 2)
	}

	w.checkJobConflictIsReported()

	other.stop()
	w.events.isRenamed = false
	w.runFor(MemberTimeout)
	w.crash(other)
}
