package reconcile_test

import (
	"slices"
	"testing"

	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/flush/internal/flushtest"
)

func TestOrphanSearchIsSecondHalfOfProgress(t *testing.T) {
	t.Parallel()
	env := flushtest.NewEnv(t, flushtest.StartRedis(t), flushtest.Players())
	env.SetMarked("player:1", "points", "1")
	env.RunPass()
	env.Do("HSET", "player:2", "points", "2")

	var shares []float64
	env.Verify(flush.VerifyOptions{Progress: func(p flush.Progress) { shares = append(shares, p.Share) }})

	if !slices.Contains(shares, 0.75) {
		t.Errorf("got progress %v, want 0.75 after one of two expected rows", shares)
	}
}
