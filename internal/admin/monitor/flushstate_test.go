package monitor

import (
	"slices"
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
)

func TestStatesOfScansAndHolds(t *testing.T) {
	done := []flush.ScanResult{{Table: "player", Took: time.Minute}}
	failed := []flush.ScanResult{{Table: "player", Trouble: "no answer"}}
	refused := []flush.ScanResult{{Table: "player", Gone: 9, Refused: true}}
	for name, c := range map[string]struct {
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
		"stranded keys":                      {status: flush.Status{Dirty: 2, Stranded: 2}, scans: done, file: "players.yaml", want: StateStranded, fails: true},
		"stranded keys without a file":       {status: flush.Status{Dirty: 2, Stranded: 2}, scans: done, want: StateOK},
		"a load":                             {status: flush.Status{Loading: true}, scans: refused, due: time.Hour, want: StateLoading},
		"a hold neither advises deletes nor catches up": {
			status: flush.Status{Emptied: &flush.Emptied{}, Dirty: 1, Oldest: time.Hour}, scans: refused, due: time.Hour, want: StateEmptied, fails: true,
		},
	} {
		t.Run(name, func(t *testing.T) {
			c.status.Epoch = 1
			c.status.Members = []flush.Member{{Epoch: 1, Ready: true, Scans: c.scans, ScanDelays: map[string]time.Duration{"player": c.due}}}
			f := NewFlush(FlushFile(c.file, time.Second), "players", c.status, lockkeeper.State{Held: true}, time.Now())
			if len(f.States) != 1 || f.State != c.want {
				t.Errorf("the states are %q, want only %s", StateLines(f.States), c.want)
			}
			o := Overview{Redis: Redis{Answers: true}}
			o.addStates("flush", f.Job, f.States)
			o.judge(nil)
			verdicts := []Verdict{f.Health(), o.Check()}
			if slices.ContainsFunc(verdicts, func(v Verdict) bool { return v.OK == c.fails }) {
				t.Errorf("the job and the overview say %+v, want OK %t", verdicts, !c.fails)
			}
		})
	}
}

func TestStatesOfFollow(t *testing.T) {
	now := time.Now()
	for want, follow := range map[string]flush.FollowState{
		"OK: all changes reported by Redis are flushed; by tracking, no changes missed": {Method: "tracking"},
		"OK: everything is flushed, as of the scan 2.0s ago; by scanning only, for the last 9.0s: no right": {
			Method: flush.FollowsByScan, Gap: "no right", GapSince: now.Add(-9 * time.Second)},
		"SCANNING: a scan is needed to find missed changes: EOF; by tracking; a scan will find changes missed in the last 1.0s: EOF": {
			Method: "tracking", Gap: "EOF", GapSince: now.Add(-time.Second)},
	} {
		member := flush.Member{Epoch: 1, Ready: true, Follow: &follow, Scans: []flush.ScanResult{{Table: "player", Keys: 1, At: now.Add(-2 * time.Second)}}}
		f := NewFlush(FlushFile("", time.Second), "players", flush.Status{Epoch: 1, Members: []flush.Member{member}}, lockkeeper.State{Held: true}, now)
		assert.Equal(t, f.States[0].Line()+"; "+f.Following(), want)
	}
}

func TestOverviewPutsTheWorstFirst(t *testing.T) {
	judge := func(s flush.Status) []State {
		s.Epoch, s.Members = 1, []flush.Member{{Epoch: 1, Ready: true}}
		return NewFlush(Origin{}, "job", s, lockkeeper.State{Held: true}, now).States
	}
	o := Overview{Redis: Redis{Answers: true}}
	o.addStates("schedule", "nightly", []State{{Name: StateFailed, Job: "report", Fails: true}})
	o.addStates("flush", "a", judge(flush.Status{Parked: 2}))
	o.addStates("flush", "b", judge(flush.Status{Pauses: []flush.Pause{{Table: "player"}}}))
	o.addStates("flush", "c", judge(flush.Status{Restored: now}))
	o.judge(nil)
	var names []string
	for _, state := range o.States {
		names = append(names, state.Name)
	}
	want := []string{StateRestored, StateMapping, StateFailed, StateParked}
	assert.SliceEqual(t, names, want)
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
		{name: "long pause", interval: time.Second, lag: long, pauses: []flush.Pause{{}}},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			worker := flush.Member{Epoch: 1, Ready: true, Interval: tt.interval}
			if tt.isTakeover {
				worker.Epoch = 0
			}
			status := flush.Status{Epoch: 1, Dirty: 1, Oldest: tt.lag, Pauses: tt.pauses, Members: []flush.Member{worker}}

			job := NewFlush(FlushFile("", 0), "views", status, lockkeeper.State{Held: !tt.isTakeover}, now)
			overview := Overview{Redis: Redis{Answers: true}}
			overview.addStates("flush", job.Job, job.States)
			overview.judge(nil)

			assert.Equal(t, job.Health().OK, tt.wantOK)
			assert.Equal(t, overview.Check().OK, tt.wantOK)
			assert.True(t, job.Check(tt.lag).OK, "an explicit limit replaces the default")
			assert.False(t, job.Check(tt.lag-time.Second).OK, "an explicit limit ignores the interval")
		})
	}
}

func TestDroppedValuesCountAsFoundKeys(t *testing.T) {
	worker := flush.Member{Epoch: 1, Ready: true, Total: flush.Stats{Dropped: 5}, Scans: []flush.ScanResult{{Table: "post"}}}

	job := NewFlush(Origin{}, "views", flush.Status{Epoch: 1, Members: []flush.Member{worker}}, lockkeeper.State{Held: true}, now)

	assert.Contains(t, job.Health().Text, "dropped 5 values")
	assert.NotContains(t, job.Health().Text, "no matching Redis keys")
	assert.Len(t, job.UnmatchedNotes(), 0)
}

func TestOverviewToleratesLagIfIntervalIsUnknown(t *testing.T) {
	oldWorker := flush.Member{Epoch: 1, Ready: true}
	status := flush.Status{Epoch: 1, Dirty: 1, Oldest: 61 * time.Second, Members: []flush.Member{oldWorker}}

	job := NewFlush(FlushFile("", 0), "views", status, lockkeeper.State{Held: true}, now)
	overview := Overview{Redis: Redis{Answers: true}}
	overview.addStates("flush", job.Job, job.States)
	overview.judge(nil)

	assert.True(t, overview.Check().OK)
	assert.False(t, job.Health().OK, "the job's own check keeps its limit of one minute")
}
