package statetest

import (
	"time"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/internal/admin/monitor"
	"github.com/lockkeeper/lockkeeper/internal/flushstate"
)

func flushExamples() (examples []Example) {
	add := func(name string, origin monitor.Origin, s flush.Status, lock lockkeeper.State) {
		s.Epoch = 1
		job := monitor.NewFlush(origin, "views", s, lock, now)
		examples = append(examples, Example{Name: "flush: " + name, States: job.Summary(), Flush: job})
	}

	inFile := monitor.FlushFile("views.yaml", time.Second)
	inGo := monitor.FlushOnRedis("views", withWorker(flush.Member{DefinedIn: flushstate.DefinedInGo}))
	unknown := monitor.FlushOnRedis("views", flush.Status{})
	held := lockkeeper.State{Held: true, Holder: lockkeeper.Holder{Label: "web-1"}}
	foreign := lockkeeper.State{Held: true, Holder: lockkeeper.Holder{Foreign: true}, Left: time.Minute}
	overlong := lockkeeper.State{Held: true, Holder: lockkeeper.Holder{Label: "web-1", Since: hourAgo}, Left: 8 * time.Hour}
	free := lockkeeper.State{}

	for name, status := range flushStatuses() {
		add(name, inFile, status, held)
	}

	for place, origin := range map[string]monitor.Origin{"a file": inFile, "Go": inGo, "an unknown place": unknown} {
		add("no worker, defined in "+place, origin, flush.Status{}, free)
		for name, status := range statusesThatNeedMappings() {
			add(name+", defined in "+place, origin, status, held)
		}
	}

	add("foreign lock", inFile, flush.Status{}, foreign)
	add("lock of a silent worker", inFile, withWorker(flush.Member{Age: time.Minute}), overlong)
	add("replaced", inFile, flush.Status{Successor: "counters"}, free)
	add("takeover", inFile, flush.Status{Members: []flush.Member{{Label: "web-2", Ready: true}}}, free)
	add("blocked takeover", inFile, flush.Status{Members: []flush.Member{{Label: "web-2", Trouble: "EOF"}}}, free)

	afterTrial := flush.Status{Members: []flush.Member{{
		Label: "web-2", Trouble: "unexpected identity", TroubleSource: flushstate.TroubleOfOtherDatabase, PreviousDatabase: "/tmp/blog.db",
	}}}
	add("other database after a trial", inFile, afterTrial, free)
	add("other database after a trial, defined in Go", inGo, afterTrial, free)
	return examples
}

// statusesThatNeedMappings returns statuses whose suggested commands depend on where the job is defined.
func statusesThatNeedMappings() map[string]flush.Status {
	return map[string]flush.Status{
		"idle":           withWorker(flush.Member{}),
		"older snapshot": {Emptied: &flush.Emptied{Since: hourAgo, GoneBack: true, LostSeconds: 12}},
		"other database": withTrouble(flushstate.TroubleOfOtherDatabase, "unexpected identity"),
		"missing table":  withPause(flush.Pause{Table: "post", Auto: true, Retries: true, Reason: "no such table"}),
		"refused scan":   withScan(flush.ScanResult{Keys: 1, Gone: 9, Refused: true}),
		"nothing fits":   withScan(flush.ScanResult{Keys: 3, NothingFits: true, WhyIgnored: "wrong type"}),
	}
}

func flushStatuses() map[string]flush.Status {
	active := flush.Member{Label: "web-1", Epoch: 1, Ready: true}
	stalled := withWorker(flush.Member{Interval: time.Second})
	stalled.Parked = 1
	stalled.Dirty = 20
	stalled.Oldest = time.Hour

	return map[string]flush.Status{
		"healthy":            {Dirty: 2, Oldest: time.Second},
		"emptied":            {Emptied: &flush.Emptied{Since: hourAgo}},
		"restored":           {Restored: hourAgo, Gap: &flush.Gap{Older: flushstate.OlderDatabase, Entries: 7}},
		"loading":            {Loading: true},
		"stranded keys":      {Stranded: 2},
		"stranded job":       {StrandedJobs: []string{"counters"}},
		"parked":             {Parked: 2},
		"parked and stalled": stalled,
		"rewriting":          {Rewriting: true},
		"lagging":            {Dirty: 2, Oldest: time.Hour, Backlogs: []flush.Backlog{{Table: "event", Entries: 1}}},
		"locked rows":        {Busy: 3, Oldest: time.Minute, Backlogs: []flush.Backlog{{Table: "event", Entries: 3}}},
		"no report":          {Members: []flush.Member{{Label: "web-2", Ready: true}}},
		"standby not ready":  {Members: []flush.Member{active, {Label: "web-2", Trouble: "EOF"}}},

		"paused":         withPause(flush.Pause{Reason: "audit"}),
		"paused mapping": withPause(flush.Pause{Table: "post", Reason: "ALTER TABLE post"}),
		"unsafe edit":    withPause(flush.Pause{Table: "post", Auto: true, ChangesMeaning: true, Reason: "new key"}),
		"other owner": withPause(flush.Pause{
			Table: "post", Auto: true, ChangesMeaning: true, Reason: "owned", Owner: flush.Owner{Job: "views", Prefix: "shop:"},
		}),
		"too many parked":   withPause(flush.Pause{Table: "post", Auto: true, Reason: "invalid values"}),
		"missing privilege": withPause(flush.Pause{Table: "post", Auto: true, Retries: true, Reason: "SQLSTATE 42501"}),

		"database error":     withTrouble(flushstate.TroubleOfDatabase, "connection refused"),
		"missing permission": withTrouble(flushstate.TroubleOfRedis, "NOPERM this user has no permissions"),
		"dropped tables":     withTrouble(flushstate.TroubleOfDroppedTables, "no such table"),
		"recreated tables":   withTrouble(flushstate.TroubleOfRemadeTables, "unexpected identity"),

		"failed scan":  withScan(flush.ScanResult{Trouble: "EOF", TroubleSource: flushstate.TroubleOfRedis}),
		"overdue scan": withWorker(flush.Member{ScanDelays: map[string]time.Duration{"post": time.Hour}}),
		"capture gap":  withWorker(flush.Member{Follow: &flush.FollowState{Method: "tracking", Gap: "EOF"}}),
		"stale config": withWorker(flush.Member{Config: "edited"}),
		"rows missing": withWorker(flush.Member{RowsMissing: []flush.MissingRows{{Mapping: "post", Missing: 97, Found: 3, Window: 15 * time.Minute}}}),
	}
}

func withWorker(active flush.Member) flush.Status {
	active.Label = "web-1"
	active.Epoch = 1
	return flush.Status{Members: []flush.Member{active}}
}

func withTrouble(source, message string) flush.Status {
	return withWorker(flush.Member{Trouble: message, TroubleSource: source})
}

func withScan(scan flush.ScanResult) flush.Status {
	scan.Table = "post"
	return withWorker(flush.Member{Scans: []flush.ScanResult{scan}})
}

func withPause(pause flush.Pause) flush.Status {
	pause.By = "web-1"
	pause.Since = hourAgo
	return flush.Status{Pauses: []flush.Pause{pause}}
}
