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

func TestEveryReasonHasWords(t *testing.T) {
	t.Parallel()
	status := flush.Status{
		Emptied: &flush.Emptied{},
		Pauses:  []flush.Pause{{Table: "player"}},
		Members: []flush.Member{{Epoch: 1, Scans: []flush.ScanResult{{Table: "player"}}}},
	}
	s := NewFlush(FlushFile("p.yaml", 0), "players", status, lockkeeper.State{Held: true}, now)
	for reason := range flushstate.ReasonCount {
		state := s.describeObstacle(flushstate.Obstacle{Reason: reason})
		if state.Name == "" || state.Text == "" || (reason.IsHalt() && len(state.Ways) == 0 && reason != flushstate.Restored) {
			t.Errorf("reason %d has the state %+v", reason, state)
		}
	}
}

func TestStateOfTrouble(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct{ trouble, source, state, do string }{
		{"EOF", "redis", StateRedis, ""},
		{"NOPERM no", "redis", StateRedis, grantRedisPermissions},
		{"a trigger says: Redis: NOPERM", "database", StateDatabase, ""},
		{"other words", "other_database", StateOther, ""},
		{"EOF", "a source of a later version", StateDatabase, ""},

		// Released workers name no source.
		{`flush: job "players": Redis: EOF`, "", StateRedis, ""},
		{`flush: job "players": Redis: NOPERM no`, "", StateRedis, grantRedisPermissions},
		{"flush: this is another database than the one that the job was flushed into: that was a, this is b", "", StateOther, ""},
		{"connection refused", "", StateDatabase, ""},
	} {
		status := flush.Status{Members: []flush.Member{{Epoch: 1, Trouble: tt.trouble, TroubleSource: tt.source}}}
		got := NewFlush(Origin{}, "players", status, lockkeeper.State{Held: true}, now).States[0]
		if got.Name != tt.state || !got.Fails || (got.Name != StateOther && got.Do != tt.do) {
			t.Errorf("%q from %q: %+v, want %s with %q", tt.trouble, tt.source, got, tt.state, tt.do)
		}
	}
}

func TestEngineAndMonitorReachTheSameVerdict(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct {
		worker flush.Member
		writes bool
	}{
		"healthy":                 {flush.Member{Epoch: 1}, true},
		"failing":                 {flush.Member{Epoch: 1, Trouble: "EOF"}, false},
		"stepping down":           {flush.Member{Epoch: 1, Trouble: flush.ErrSteppedDown.Error()}, true},
		"older worker, resumed":   {flush.Member{Epoch: 1, Trouble: "flush: the job is paused"}, true},
		"just before the timeout": {flush.Member{Epoch: 1, Age: flush.MemberTimeout - time.Microsecond}, true},
	} {
		status := flush.Status{Epoch: 1, Members: []flush.Member{tt.worker}}
		engine := flushstate.JudgeFlush(status.Facts())
		if monitor := judgeFlush(status).Progress(); !reflect.DeepEqual(engine, monitor) {
			t.Errorf("%s: the engine's verdict is %+v, but the monitor's is %+v", name, engine, monitor)
		}
		assert.Equal(t, engine.WritesAllMappings(), tt.writes, name)
	}
}
