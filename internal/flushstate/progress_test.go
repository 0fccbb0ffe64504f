package flushstate

import (
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/test/assert"
)

var (
	jobPause     = PauseFacts{}
	retriedPause = PauseFacts{Table: "a", Retries: true}
	lastingPause = PauseFacts{Table: "b"}

	readyStandby   = MemberFacts{IsReady: true}
	failingStandby = MemberFacts{HasTrouble: true}
)

func TestJudgeFlushListsObstaclesByUrgency(t *testing.T) {
	t.Parallel()
	worker := MemberFacts{Epoch: 2, IsReady: true}
	unresponsive := MemberFacts{Epoch: 2, Age: MemberTimeout, HasTrouble: true}
	scans := []ScanFacts{{Table: "a", NothingFits: true}, {Table: "b", Failed: true}, {Table: "c", Refused: true}}
	scanner := []MemberFacts{{Epoch: 2, Scans: scans}}
	for name, tt := range map[string]struct {
		facts FlushFacts
		want  []Obstacle
	}{
		"healthy worker":     {facts: FlushFacts{Lock: LockHeld, Members: []MemberFacts{worker, failingStandby}}},
		"unknown lock state": {facts: FlushFacts{}},
		"no process":         {facts: FlushFacts{Lock: LockFree}, want: []Obstacle{{Reason: NoProcess}}},
		"only an unresponsive process": {
			facts: FlushFacts{Lock: LockFree, Members: []MemberFacts{unresponsive}},
			want:  []Obstacle{{Reason: NoProcess}},
		},
		"ready standby": {
			facts: FlushFacts{Lock: LockFree, Members: []MemberFacts{unresponsive, readyStandby}},
			want:  []Obstacle{{Reason: Takeover}},
		},
		"failing standby": {
			facts: FlushFacts{Lock: LockFree, Members: []MemberFacts{readyStandby, failingStandby}},
			want:  []Obstacle{{Reason: StandbyTrouble, Index: 1}},
		},
		"failing worker": {
			facts: FlushFacts{Lock: LockHeld, Members: []MemberFacts{readyStandby, {Epoch: 2, HasTrouble: true}}},
			want:  []Obstacle{{Reason: WorkerTrouble, Index: 1}},
		},
		"failing former worker": {
			facts: FlushFacts{Lock: LockHeld, Epoch: 2, Members: []MemberFacts{{Epoch: 1, HasTrouble: true}, worker}},
		},
		"pauses": {
			facts: FlushFacts{Pauses: []PauseFacts{jobPause, retriedPause, lastingPause}},
			want: []Obstacle{
				{Reason: JobPaused},
				{Reason: MappingPaused, Table: "b", Index: 2},
				{Reason: MappingRetried, Table: "a", Index: 1},
			},
		},
		"scans": {
			facts: FlushFacts{Members: scanner},
			want: []Obstacle{
				{Reason: ScanRefused, Table: "c", Index: 2},
				{Reason: ScanFailed, Table: "b", Index: 1},
				{Reason: NothingFits, Table: "a"},
			},
		},
		"scans of a former worker": {facts: FlushFacts{Epoch: 3, Members: scanner}},
		"load hides refused and failed scans": {
			facts: FlushFacts{Loading: true, Members: scanner},
			want:  []Obstacle{{Reason: Loading}, {Reason: NothingFits, Table: "a"}},
		},
		"emptied Redis hides refused and failed scans": {
			facts: FlushFacts{Emptied: true, Members: scanner},
			want:  []Obstacle{{Reason: RedisEmptied}, {Reason: NothingFits, Table: "a"}},
		},
		"most urgent first": {
			facts: FlushFacts{Emptied: true, Loading: true, Restored: true, Lock: LockForeign, Pauses: []PauseFacts{jobPause}},
			want: []Obstacle{
				{Reason: RedisEmptied}, {Reason: Loading}, {Reason: Restored}, {Reason: ForeignLock}, {Reason: JobPaused},
			},
		},
	} {
		t.Run(name, func(t *testing.T) { assert.SliceEqual(t, JudgeFlush(tt.facts).Obstacles, tt.want) })
	}
}

func TestJudgeFlushAssignsRolesByEpochAndAge(t *testing.T) {
	t.Parallel()
	progress := JudgeFlush(FlushFacts{Epoch: 2, Members: []MemberFacts{
		0: {Epoch: 1, HasTrouble: true},
		1: {Epoch: 2},
		2: {Epoch: 3},
		3: {Epoch: 4, Age: MemberTimeout, IsReady: true},
		4: {},
		5: failingStandby,
	}})

	assert.SliceEqual(t, progress.Roles, []Role{RoleFormer, RoleActive, RoleActive, RoleSilent, RoleStandby, RoleStandby})
	assert.Equal(t, progress.Worker, 2)
	assert.Equal(t, progress.Candidate, 4)
	assert.False(t, progress.HasReady, "the only ready member is unresponsive")
}

func assertReason(t *testing.T, got *Obstacle, want Reason) {
	t.Helper()
	if got == nil || got.Reason != want {
		t.Errorf("got obstacle %+v, want one with reason %d", got, want)
	}
}

func TestLoadAndPauseAreNotHalts(t *testing.T) {
	t.Parallel()
	assert.Equal(t, JudgeFlush(FlushFacts{Loading: true, Pauses: []PauseFacts{jobPause}}).Halt(), nil)
}

func TestLastingHaltIgnoresOnlyAcceptedLoss(t *testing.T) {
	t.Parallel()
	const acceptEmpty, haltIfEmpty = true, false
	emptied := JudgeFlush(FlushFacts{Emptied: true})
	emptiedAndRestored := JudgeFlush(FlushFacts{Emptied: true, Restored: true})

	assert.Equal(t, emptied.LastingHalt(acceptEmpty), nil)
	assertReason(t, emptiedAndRestored.LastingHalt(haltIfEmpty), RedisEmptied)
	assertReason(t, emptiedAndRestored.LastingHalt(acceptEmpty), Restored)
}

func TestLastingPauseIgnoresRetriedAndUnrelatedMappings(t *testing.T) {
	t.Parallel()
	awaiting := func(awaited string) func(string) bool {
		return func(table string) bool { return table == awaited }
	}
	jobPaused := JudgeFlush(FlushFacts{Pauses: []PauseFacts{jobPause}})
	mappingsPaused := JudgeFlush(FlushFacts{Pauses: []PauseFacts{retriedPause, lastingPause}})

	assertReason(t, jobPaused.LastingPause(awaiting("")), JobPaused)
	assertReason(t, mappingsPaused.LastingPause(awaiting(lastingPause.Table)), MappingPaused)
	assert.Equal(t, mappingsPaused.LastingPause(awaiting(retriedPause.Table)), nil)
	assert.Equal(t, mappingsPaused.LastingPause(awaiting("unrelated")), nil)
}

func TestLastingVacancyGivesStandbyTimeToTakeOver(t *testing.T) {
	t.Parallel()
	const ttl = 10 * time.Second
	vacancyAfter := func(elapsed time.Duration, lock LockFact, members ...MemberFacts) *Obstacle {
		return JudgeFlush(FlushFacts{Lock: lock, Members: members}).LastingVacancy(elapsed, ttl)
	}

	assert.Equal(t, vacancyAfter(time.Hour, LockHeld), nil)
	assertReason(t, vacancyAfter(0, LockForeign, readyStandby), ForeignLock)
	assertReason(t, vacancyAfter(0, LockFree), NoProcess)

	assert.Equal(t, vacancyAfter(ttl, LockFree, failingStandby), nil)
	assertReason(t, vacancyAfter(ttl+1, LockFree, failingStandby), StandbyTrouble)

	assert.Equal(t, vacancyAfter(ttl+standbyMost, LockFree, readyStandby), nil)
	assertReason(t, vacancyAfter(ttl+standbyMost+1, LockFree, readyStandby), Takeover)
}

func TestProgressReportsWhetherJobWritesOrAwaitsLoad(t *testing.T) {
	t.Parallel()
	worker := []MemberFacts{{Epoch: 1, Scans: []ScanFacts{{Refused: true}}}}
	for name, tt := range map[string]struct {
		facts                         FlushFacts
		wantAwaitsLoad, wantWritesAll bool
	}{
		"no worker":                       {facts: FlushFacts{Lock: LockHeld}},
		"refused scan stops only deletes": {facts: FlushFacts{Members: worker}, wantWritesAll: true},
		"emptied":                         {facts: FlushFacts{Emptied: true, Members: worker}, wantAwaitsLoad: true},
		"loading":                         {facts: FlushFacts{Loading: true, Members: worker}, wantAwaitsLoad: true},
		"restored":                        {facts: FlushFacts{Restored: true, Members: worker}},
		"paused mapping":                  {facts: FlushFacts{Pauses: []PauseFacts{retriedPause}, Members: worker}},
	} {
		t.Run(name, func(t *testing.T) {
			progress := JudgeFlush(tt.facts)

			assert.Equal(t, progress.AwaitsLoad(), tt.wantAwaitsLoad)
			assert.Equal(t, progress.WritesAllMappings(), tt.wantWritesAll)
		})
	}
}
