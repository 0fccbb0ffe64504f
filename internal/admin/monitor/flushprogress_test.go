package monitor

import (
	"reflect"
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/internal/flushstate"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
)

func TestEveryReasonHasDescription(t *testing.T) {
	t.Parallel()
	status := flush.Status{
		Emptied: &flush.Emptied{},
		Pauses:  []flush.Pause{{Table: "player"}},
		Members: []flush.Member{{Epoch: 1, Scans: []flush.ScanResult{{Table: "player"}}}},
	}
	s := NewFlush(FlushFile("p.yaml", 0), "players", status, lockkeeper.State{Held: true}, now)

	for reason := range flushstate.ReasonCount {
		state := s.describeObstacle(flushstate.Obstacle{Reason: reason})
		assert.NotEqual(t, state.Name, "", reason)
		assert.NotEqual(t, state.Text, "", reason)
		if reason.IsHalt() && reason != flushstate.Restored {
			assert.NotEqual(t, len(state.Ways), 0, "a halt needs a recovery option", reason)
		}
	}
}

func TestStateReflectsSourceOfWorkerError(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct{ trouble, source, state, advice string }{
		{trouble: "EOF", source: "redis", state: StateRedis},
		{trouble: "NOPERM no", source: "redis", state: StateRedis, advice: grantRedisPermissions},
		{trouble: "a trigger says: Redis: NOPERM", source: "database", state: StateDatabase},
		{trouble: "other words", source: "other_database", state: StateOther},
		{trouble: "EOF", source: "a source of a later version", state: StateDatabase},
	} {
		t.Run(tt.source+" "+tt.trouble, func(t *testing.T) {
			status := flush.Status{Members: []flush.Member{{Epoch: 1, Trouble: tt.trouble, TroubleSource: tt.source}}}

			got := NewFlush(Origin{}, "players", status, lockkeeper.State{Held: true}, now).States[0]

			assert.Equal(t, got.Name, tt.state)
			assert.True(t, got.Fails, "a worker error must fail the health check")
			if tt.state != StateOther {
				assert.Equal(t, got.Do.String(), tt.advice)
			}
		})
	}
}

func TestEngineAndMonitorReachTheSameVerdict(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct {
		worker flush.Member
		writes bool
	}{
		"healthy":                 {worker: flush.Member{Epoch: 1}, writes: true},
		"failing":                 {worker: flush.Member{Epoch: 1, Trouble: "EOF"}},
		"stepping down":           {worker: flush.Member{Epoch: 1, Trouble: flush.ErrSteppedDown.Error()}, writes: true},
		"just before the timeout": {worker: flush.Member{Epoch: 1, Age: flush.MemberTimeout - time.Microsecond}, writes: true},
	} {
		t.Run(name, func(t *testing.T) {
			status := flush.Status{Epoch: 1, Members: []flush.Member{tt.worker}}

			engine := flushstate.JudgeFlush(status.Facts())
			monitor := flushWithStatus(status).Progress()

			if !reflect.DeepEqual(engine, monitor) {
				t.Errorf("got the verdict %+v, want the engine's %+v", monitor, engine)
			}
			assert.Equal(t, engine.WritesAllMappings(), tt.writes)
		})
	}
}
