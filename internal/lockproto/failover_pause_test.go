package lockproto_test

import (
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/lockproto"
	"github.com/lockkeeper/lockkeeper/internal/script"
)

func TestPauseKeyIsInTheSlotOfItsLock(t *testing.T) {
	pausing := lockproto.Load(lockproto.Settings{Prefix: "p:", FenceTTL: time.Hour, FailoverPause: time.Hour})
	request := lockproto.Acquire{Keys: mutex("p:a"), Owner: ann, TTL: hour}.Encode(pausing)
	last := request.Keys[len(request.Keys)-1]
	want(t, "IsPauseKey", lockproto.IsPauseKey(last), true)
	want(t, "the slot", script.Slot(last), script.Slot("p:a"))
	want(t, "a new server", must(lockproto.ReadAcquire(start(t).send(request), mutex("p:a"))).Outcome, lockproto.Paused)
}
