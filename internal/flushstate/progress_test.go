package flushstate

import (
	"slices"
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/test/assert"
)

func TestJudgeFlush(t *testing.T) {
	t.Parallel()
	worker := MemberFacts{Epoch: 2, IsReady: true}
	standby := MemberFacts{IsReady: true}
	troubled := MemberFacts{HasTrouble: true}
	silent := MemberFacts{Epoch: 2, Age: MemberTimeout, HasTrouble: true}
	scanner := MemberFacts{Epoch: 2, Scans: []ScanFacts{{Table: "a", NothingFits: true}, {Table: "b", Failed: true}, {Table: "c", Refused: true}}}
	for _, tt := range []struct {
		name  string
		facts FlushFacts
		want  []Obstacle
	}{
		{"well", FlushFacts{Lock: LockHeld, Members: []MemberFacts{worker, troubled}}, nil},
		{"the lock is not known", FlushFacts{}, nil},
		{"nobody", FlushFacts{Lock: LockFree}, []Obstacle{{Reason: NoProcess}}},
		{"only the silent", FlushFacts{Lock: LockFree, Members: []MemberFacts{silent}}, []Obstacle{{Reason: NoProcess}}},
		{"a standby", FlushFacts{Lock: LockFree, Members: []MemberFacts{silent, standby}}, []Obstacle{{Reason: Takeover}}},
		{"a standby with trouble", FlushFacts{Lock: LockFree, Members: []MemberFacts{standby, troubled}}, []Obstacle{{StandbyTrouble, "", 1}}},
		{"a worker with trouble", FlushFacts{Lock: LockHeld, Members: []MemberFacts{standby, {Epoch: 2, HasTrouble: true}}}, []Obstacle{{WorkerTrouble, "", 1}}},
		{"a former worker with trouble", FlushFacts{Lock: LockHeld, Epoch: 2, Members: []MemberFacts{{Epoch: 1, HasTrouble: true}, worker}}, nil},
		{"pauses", FlushFacts{Pauses: []PauseFacts{{}, {"a", true}, {"b", false}}}, []Obstacle{{JobPaused, "", 0}, {MappingPaused, "b", 2}, {MappingRetried, "a", 1}}},
		{"scans", FlushFacts{Members: []MemberFacts{scanner}}, []Obstacle{{ScanRefused, "c", 2}, {ScanFailed, "b", 1}, {NothingFits, "a", 0}}},
		{"the scans of a former worker", FlushFacts{Epoch: 3, Members: []MemberFacts{scanner}}, nil},
		{"a load hides refused and failed scans", FlushFacts{Loading: true, Members: []MemberFacts{scanner}}, []Obstacle{{Reason: Loading}, {NothingFits, "a", 0}}},
		{"so does an emptied Redis", FlushFacts{Emptied: true, Members: []MemberFacts{scanner}}, []Obstacle{{Reason: RedisEmptied}, {NothingFits, "a", 0}}},
		{"the most urgent first", FlushFacts{Emptied: true, Loading: true, Restored: true, Lock: LockForeign, Pauses: []PauseFacts{{}}},
			[]Obstacle{{Reason: RedisEmptied}, {Reason: Loading}, {Reason: Restored}, {Reason: ForeignLock}, {Reason: JobPaused}}},
	} {
		assert.SliceEqual(t, JudgeFlush(tt.facts).Obstacles, tt.want, tt.name)
	}
}

func TestRolesOfMembers(t *testing.T) {
	t.Parallel()
	p := JudgeFlush(FlushFacts{Epoch: 2, Members: []MemberFacts{
		{Epoch: 1, HasTrouble: true}, {Epoch: 2}, {Epoch: 3}, {Epoch: 4, Age: MemberTimeout, IsReady: true}, {}, {HasTrouble: true},
	}})
	want := []Role{RoleFormer, RoleActive, RoleActive, RoleSilent, RoleStandby, RoleStandby}
	if !slices.Equal(p.Roles, want) || p.Worker != 2 || p.Candidate != 4 || p.HasReady {
		t.Errorf("%+v, want the roles %v, worker 2, candidate 4, and nobody ready", p, want)
	}
}

func TestAnswersOfProgress(t *testing.T) {
	t.Parallel()
	const none, ttl = ReasonCount, 10 * time.Second
	halt := func(acceptsEmpty bool) func(Progress) *Obstacle {
		return func(p Progress) *Obstacle { return p.LastingHalt(acceptsEmpty) }
	}
	pauseOf := func(awaited string) func(Progress) *Obstacle {
		return func(p Progress) *Obstacle { return p.LastingPause(func(table string) bool { return table == awaited }) }
	}
	vacancyAfter := func(d time.Duration) func(Progress) *Obstacle {
		return func(p Progress) *Obstacle { return p.LastingVacancy(d, ttl) }
	}
	ready := FlushFacts{Lock: LockFree, Members: []MemberFacts{{IsReady: true}}}
	unready := FlushFacts{Lock: LockFree, Members: []MemberFacts{{HasTrouble: true}}}
	paused := FlushFacts{Pauses: []PauseFacts{{"a", true}, {"b", false}}}
	for _, tt := range []struct {
		name  string
		facts FlushFacts
		ask   func(Progress) *Obstacle
		want  Reason
	}{
		{"a load and a pause are no halt", FlushFacts{Loading: true, Pauses: []PauseFacts{{}}}, Progress.Halt, none},
		{"two halts", FlushFacts{Emptied: true, Restored: true}, halt(false), RedisEmptied},
		{"an accepted loss", FlushFacts{Emptied: true}, halt(true), none},
		{"an accepted loss hides no restore", FlushFacts{Emptied: true, Restored: true}, halt(true), Restored},
		{"the job's pause", FlushFacts{Pauses: []PauseFacts{{}}}, pauseOf(""), JobPaused},
		{"a pause that is retried", paused, pauseOf("a"), none},
		{"a pause that is not", paused, pauseOf("b"), MappingPaused},
		{"the pauses of other mappings", paused, pauseOf("c"), none},
		{"an active process", FlushFacts{Lock: LockHeld}, vacancyAfter(time.Hour), none},
		{"a foreign lock", FlushFacts{Lock: LockForeign, Members: ready.Members}, vacancyAfter(0), ForeignLock},
		{"no process at all", FlushFacts{Lock: LockFree}, vacancyAfter(0), NoProcess},
		{"an unready standby within the TTL", unready, vacancyAfter(ttl), none},
		{"an unready standby after the TTL", unready, vacancyAfter(ttl + 1), StandbyTrouble},
		{"a ready standby gets more time", ready, vacancyAfter(ttl + standbyMost), none},
		{"but not for ever", ready, vacancyAfter(ttl + standbyMost + 1), Takeover},
	} {
		got := none
		if obstacle := tt.ask(JudgeFlush(tt.facts)); obstacle != nil {
			got = obstacle.Reason
		}
		assert.Equal(t, got, tt.want, tt.name)
	}
}

func TestWhatProgressWrites(t *testing.T) {
	t.Parallel()
	worker := []MemberFacts{{Epoch: 1, Scans: []ScanFacts{{Refused: true}}}}
	for _, tt := range []struct {
		name                  string
		facts                 FlushFacts
		awaitsLoad, writesAll bool
	}{
		{"no worker", FlushFacts{Lock: LockHeld}, false, false},
		{"a refused scan stops only deletes", FlushFacts{Members: worker}, false, true},
		{"emptied", FlushFacts{Emptied: true, Members: worker}, true, false},
		{"loading", FlushFacts{Loading: true, Members: worker}, true, false},
		{"restored", FlushFacts{Restored: true, Members: worker}, false, false},
		{"a paused mapping", FlushFacts{Pauses: []PauseFacts{{"a", true}}, Members: worker}, false, false},
	} {
		p := JudgeFlush(tt.facts)
		if p.AwaitsLoad() != tt.awaitsLoad || p.WritesAllMappings() != tt.writesAll {
			t.Errorf("%s: awaits a load %v, writes all mappings %v", tt.name, p.AwaitsLoad(), p.WritesAllMappings())
		}
	}
}
