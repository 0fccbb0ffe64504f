package flush_test

import (
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/flush/internal/flushtest"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/storetest"
)

func TestStatus(t *testing.T) {
	t.Parallel()
	flushtest.ForEachRedis(t, func(t *testing.T, env *flushtest.Env) {
		e := env.NewEngine(env.Conn, nil)
		if s, err := e.Status(t.Context()); err != nil || s.Dirty != 0 || s.Oldest != 0 || s.Epoch != 0 || s.Members != nil || s.Pauses != nil {
			t.Errorf("before anything: %+v, %v", s, err)
		}
		began := time.Now().Truncate(time.Second)
		env.SetMarked("player:1", "name", "Ann")
		<-storetest.After(60)
		env.SetMarked("player:1", "name", "Amy")
		s, err := e.Status(t.Context())
		if err != nil || s.Dirty != 1 || s.Oldest < 50e6 || s.Oldest > time.Since(began) || s.Epoch != 0 {
			t.Errorf("with an old change: %+v, %v", s, err)
		}
		env.NewSession()
		env.NewSession()
		if s, err := e.Status(t.Context()); err != nil || s.Epoch != 2 {
			t.Errorf("after two terms: %+v, %v", s, err)
		}
	})
}

func TestRenamedJobHasASuccessor(t *testing.T) {
	t.Parallel()
	for _, m := range []flush.Mapping{flushtest.LogQueue(), flushtest.ScannedPlayers()} {
		old := flushtest.NewEnv(t, flushtest.StartRedis(t), m)
		old.RunPass()
		old.WithJobName("new").RunPass()
		assert.Equal(t, old.ReadStatus().Successor, "new")
		old.SetMarked("player:1", "points", "1")
		if got := old.ReadStatus().Successor; got != "" {
			t.Errorf("the application still marks for the old job, and the successor is %q", got)
		}
	}
}
