package monitor

import (
	"strings"
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/internal/flushstate"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
)

// overviewOf returns the overview of a responsive Redis with one flush job.
func overviewOf(job *Flush) *Overview {
	overview := &Overview{Redis: Redis{Answers: true}, Flushes: []*Flush{job}}
	overview.Judge(nil)
	return overview
}

func TestStatesReflectScansAndHalts(t *testing.T) {
	done := []flush.ScanResult{{Table: "player", Took: time.Minute}}
	failed := []flush.ScanResult{{Table: "player", Trouble: "no answer"}}
	refused := []flush.ScanResult{{Table: "player", Gone: 9, Refused: true}}
	stranded := flush.Status{Dirty: 2, Stranded: 2}

	for name, tt := range map[string]struct {
		status flush.Status
		scans  []flush.ScanResult
		due    time.Duration
		file   string
		want   string // the only state
		fails  bool
	}{
		"a recent scan":                      {scans: done, want: StateOK},
		"a scan that is as slow as the last": {scans: done, due: 90 * time.Second, want: StateOK},
		"the first scan":                     {due: time.Second, want: StateScanning},
		"an overdue first scan":              {due: 2 * time.Minute, want: StateScanning, fails: true},
		"an overdue later scan":              {scans: done, due: time.Hour, want: StateScanning, fails: true},
		"a failed scan":                      {scans: failed, due: time.Hour, want: StateScanFailed, fails: true},
		"a refused scan":                     {scans: refused, want: StateScan, fails: true},

		"stranded keys":                {status: stranded, scans: done, file: "players.yaml", want: StateStranded, fails: true},
		"stranded keys without a file": {status: stranded, scans: done, want: StateOK},

		"a load": {status: flush.Status{Loading: true}, scans: refused, due: time.Hour, want: StateLoading},
		"a halt hides scan and backlog states": {
			status: flush.Status{Emptied: &flush.Emptied{}, Dirty: 1, Oldest: time.Hour},
			scans:  refused, due: time.Hour, want: StateEmptied, fails: true,
		},
	} {
		t.Run(name, func(t *testing.T) {
			tt.status.Epoch = 1
			delays := map[string]time.Duration{"player": tt.due}
			tt.status.Members = []flush.Member{{Epoch: 1, Ready: true, Scans: tt.scans, ScanDelays: delays}}

			f := NewFlush(FlushFile(tt.file, time.Second), "players", tt.status, lockkeeper.State{Held: true}, time.Now())

			assert.Len(t, f.States, 1)
			assert.Equal(t, f.State, tt.want)
			assert.Equal(t, overviewOf(f).Check().OK, !tt.fails)
			assert.Equal(t, f.Health().OK, !tt.fails)
		})
	}
}

func TestStatesReflectChangeCaptureGaps(t *testing.T) {
	now := time.Now()
	for name, tt := range map[string]struct {
		follow                   flush.FollowState
		wantState, wantFollowing string
	}{
		"no gap": {
			follow:        flush.FollowState{Method: "tracking"},
			wantState:     "OK: all changes reported by Redis are flushed",
			wantFollowing: "tracking, no changes missed",
		},
		"fallback to scanning": {
			follow:        flush.FollowState{Method: flush.FollowsByScan, Gap: "no right", GapSince: now.Add(-9 * time.Second)},
			wantState:     "OK: everything is flushed, as of the scan 2.0s ago",
			wantFollowing: "scanning only, for the last 9.0s: no right",
		},
		"gap since the last scan": {
			follow:        flush.FollowState{Method: "tracking", Gap: "EOF", GapSince: now.Add(-time.Second)},
			wantState:     "SCANNING: a scan is needed to find missed changes: EOF",
			wantFollowing: "tracking; a scan will find changes missed in the last 1.0s: EOF",
		},
	} {
		t.Run(name, func(t *testing.T) {
			scans := []flush.ScanResult{{Table: "player", Keys: 1, At: now.Add(-2 * time.Second)}}
			status := flush.Status{Epoch: 1, Members: []flush.Member{{Epoch: 1, Ready: true, Follow: &tt.follow, Scans: scans}}}

			job := NewFlush(FlushFile("", time.Second), "players", status, lockkeeper.State{Held: true}, now)

			assert.Equal(t, job.States[0].Line(), tt.wantState)
			assert.Equal(t, job.Following(), tt.wantFollowing)
		})
	}
}

func TestOverviewPutsTheWorstFirst(t *testing.T) {
	statesOf := func(s flush.Status) []State {
		s.Epoch = 1
		s.Members = []flush.Member{{Epoch: 1, Ready: true}}
		return NewFlush(Origin{}, "job", s, lockkeeper.State{Held: true}, now).States
	}

	o := Overview{Redis: Redis{Answers: true}}
	o.addStates("schedule", "nightly", []State{{Name: StateFailed, Job: "report", Fails: true}})
	o.addStates("flush", "a", statesOf(flush.Status{Parked: 2}))
	o.addStates("flush", "b", statesOf(flush.Status{Pauses: []flush.Pause{{Table: "player"}}}))
	o.addStates("flush", "c", statesOf(flush.Status{Restored: now}))
	o.Judge(nil)

	var names []string
	for _, state := range o.States {
		names = append(names, state.Name)
	}
	assert.SliceEqual(t, names, []string{StateRestored, StateMapping, StateFailed, StateParked})
}

func TestJobAndOverviewAgreeOnLag(t *testing.T) {
	const long = 5 * time.Minute
	tests := []struct {
		name          string
		interval, lag time.Duration
		pauses        []flush.Pause
		isTakeover    bool
		wantOK        bool
	}{
		{name: "at the limit", interval: time.Second, lag: 61 * time.Second, wantOK: true},
		{name: "over the limit", interval: time.Second, lag: 62 * time.Second},
		{name: "within a long interval", interval: long, lag: long, wantOK: true},
		{name: "beyond a long interval", interval: long, lag: long + 61*time.Second},
		{name: "takeover within a long interval", interval: long, lag: long, isTakeover: true, wantOK: true},
		{name: "stuck takeover", interval: time.Second, lag: long, isTakeover: true},
		{name: "short pause", interval: time.Second, lag: time.Minute, pauses: []flush.Pause{{}}, wantOK: true},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			worker := flush.Member{Epoch: 1, Ready: true, Interval: tt.interval}
			if tt.isTakeover {
				worker.Epoch = 0
			}
			status := flush.Status{Epoch: 1, Dirty: 1, Oldest: tt.lag, Pauses: tt.pauses, Members: []flush.Member{worker}}

			job := NewFlush(FlushFile("", 0), "views", status, lockkeeper.State{Held: !tt.isTakeover}, now)
			overview := overviewOf(job)

			assert.Equal(t, job.Health().OK, tt.wantOK)
			assert.Equal(t, overview.Check().OK, tt.wantOK)
			assert.True(t, job.Check(tt.lag).OK, "an explicit limit replaces the default")
			assert.False(t, job.Check(tt.lag-time.Second).OK, "an explicit limit ignores the interval")
		})
	}
}

func TestLongPauseFailsOnlyTheJobsOwnCheck(t *testing.T) {
	tests := []struct {
		name           string
		pause          flush.Pause
		parked         int
		wantOverviewOK bool
	}{
		{name: "paused job", wantOverviewOK: true},
		{name: "paused job with a parked key", parked: 1},
		{name: "paused mapping", pause: flush.Pause{Table: "post"}},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			worker := flush.Member{Epoch: 1, Ready: true, Interval: time.Second, ScanDelays: map[string]time.Duration{"post": time.Hour}}
			status := flush.Status{
				Epoch: 1, Dirty: 1, Oldest: time.Hour, Parked: tt.parked,
				Pauses: []flush.Pause{tt.pause}, Members: []flush.Member{worker},
			}

			job := NewFlush(FlushFile("", 0), "views", status, lockkeeper.State{Held: true}, now)

			assert.False(t, job.Health().OK)
			assert.Equal(t, overviewOf(job).Check().OK, tt.wantOverviewOK)
		})
	}
}

func TestDroppedValuesCountAsFoundKeys(t *testing.T) {
	worker := flush.Member{Epoch: 1, Ready: true, Total: flush.Stats{Dropped: 5}, Scans: []flush.ScanResult{{Table: "post"}}}
	status := flush.Status{Epoch: 1, Members: []flush.Member{worker}}

	job := NewFlush(Origin{}, "views", status, lockkeeper.State{Held: true}, now)

	assert.Contains(t, job.Health().Text, "dropped 5 values")
	assert.NotContains(t, job.Health().Text, "no matching Redis keys")
	assert.Len(t, job.UnmatchedNotes(), 0)
}

func TestOverviewToleratesLagIfIntervalIsUnknown(t *testing.T) {
	oldWorker := flush.Member{Epoch: 1, Ready: true}
	status := flush.Status{Epoch: 1, Dirty: 1, Oldest: 61 * time.Second, Members: []flush.Member{oldWorker}}

	job := NewFlush(FlushFile("", 0), "views", status, lockkeeper.State{Held: true}, now)

	assert.True(t, overviewOf(job).Check().OK, "the lag may be within the unknown interval")
	assert.False(t, job.Health().OK, "the job's own check keeps its limit of one minute")
}

// During a retry, the keys of locked rows are back in the dirty set, so only the worker's report has the cause.
func TestLagNamesLockedRowsAsItsCause(t *testing.T) {
	for name, rowsLocked := range map[string]bool{"locked rows": true, "another cause or an older worker": false} {
		t.Run(name, func(t *testing.T) {
			worker := flush.Member{Epoch: 1, Ready: true, RowsLocked: rowsLocked}
			status := flush.Status{Epoch: 1, Dirty: 20, Oldest: time.Hour, Members: []flush.Member{worker}}

			job := NewFlush(Origin{}, "orders", status, lockkeeper.State{Held: true}, now)

			assert.Equal(t, job.State, StateBehind)
			assert.Equal(t, strings.Contains(job.States[0].Text, "waiting for locked rows"), rowsLocked)
		})
	}
}

func TestWaitingOrphanDoesNotHideOverdueScan(t *testing.T) {
	worker := flush.Member{Epoch: 1, Ready: true, ScanDelays: map[string]time.Duration{"event": time.Hour}}
	status := flush.Status{Epoch: 1, Busy: 1, Backlogs: []flush.Backlog{{Table: "event", Entries: 1}}, Members: []flush.Member{worker}}

	job := NewFlush(Origin{}, "events", status, lockkeeper.State{Held: true}, now)

	assert.False(t, job.Health().OK)
}

func TestSilentWorkerFailsCheckIfItsLockLastsTooLong(t *testing.T) {
	silent := flush.Status{Members: []flush.Member{{Epoch: 1, Age: time.Minute}}}
	paused := silent
	paused.Pauses = []flush.Pause{{Reason: "audit"}}
	loading := silent
	loading.Loading = true
	active := flush.Status{Members: []flush.Member{{Epoch: 1, Ready: true}}}

	for _, tt := range []struct {
		name       string
		status     flush.Status
		held, left time.Duration
		fails      bool
	}{
		{name: "long TTL", status: silent, held: time.Minute, left: time.Hour},
		{name: "over an hour left", status: silent, held: time.Minute, left: time.Hour + time.Second, fails: true},
		{name: "just acquired", status: silent, held: time.Second, left: 2 * time.Hour},
		{name: "small step back", status: silent, held: -30 * time.Second, left: time.Minute},
		{name: "acquired in the future", status: silent, held: -31 * time.Second, left: time.Minute, fails: true},
		{name: "paused job", status: paused, held: -time.Hour, left: time.Hour, fails: true},
		{name: "load", status: loading, held: -time.Hour, left: time.Hour},
		{name: "worker that reports", status: active, held: -8 * time.Hour, left: 8 * time.Hour},
		{name: "custom loop, which never reports", held: time.Minute, left: 2 * time.Hour},
	} {
		t.Run(tt.name, func(t *testing.T) {
			tt.status.Epoch = 1
			holder := lockkeeper.Holder{Label: "web-1", Since: now.Add(-tt.held)}

			f := NewFlush(Origin{}, "players", tt.status, lockkeeper.State{Held: true, Holder: holder, Left: tt.left}, now)

			assert.Equal(t, f.Health().OK, !tt.fails)
			assert.Equal(t, overviewOf(f).Check().OK, !tt.fails)
		})
	}
}

func TestLagBehindAScanRecommendsFollow(t *testing.T) {
	for name, tt := range map[string]struct{ awaitedScan, want string }{
		"a scan":         {awaitedScan: "posts", want: "set follow: true on the mapping posts"},
		"something else": {want: "look for a long transaction"},
	} {
		t.Run(name, func(t *testing.T) {
			status := flush.Status{
				Epoch: 1, Members: []flush.Member{{Epoch: 1, Ready: true}},
				Busy: 3, Oldest: time.Minute, AwaitedScan: tt.awaitedScan,
			}

			f := NewFlush(FlushFile("blog.yaml", time.Second), "blog", status, lockkeeper.State{Held: true}, time.Now())

			assert.Equal(t, f.State, StateBehind)
			assert.Contains(t, f.States[0].Do.Advice, tt.want)
		})
	}
}

func TestLossNoteClaimsNoMoreThanTheReport(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct{ report, want string }{
		"certain":  {report: "Redis has lost its last writes", want: "detected a data loss "},
		"possible": {report: flushstate.PossibleLossClause + "; the job goes on", want: "detected a possible data loss "},
	} {
		t.Run(name, func(t *testing.T) {
			job := &Flush{Losses: []flush.Loss{{Text: tt.report}}}

			assert.Contains(t, job.LossNote(), tt.want)
		})
	}
}
