package lockproto_test

import (
	"slices"
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/lock/lockproto"
	"github.com/lockkeeper/lockkeeper/internal/redis/script"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
	"github.com/lockkeeper/lockkeeper/lockkeepertest"
)

func TestPauseKeyIsInTheSlotOfItsLock(t *testing.T) {
	pausing := lockproto.Load(lockproto.Settings{Prefix: "p:", FenceTTL: time.Hour, FailoverPause: time.Hour})
	request := lockproto.Acquire{Keys: mutex("p:a"), Owner: ann, TTL: hour}.Encode(pausing)
	last := request.Keys[len(request.Keys)-1]
	want(t, "IsPauseKey", lockproto.IsPauseKey(last), true)
	want(t, "the slot", script.Slot(last), script.Slot("p:a"))
	want(t, "a new server", must(lockproto.ReadAcquire(start(t).send(request), mutex("p:a"))).Outcome, lockproto.Paused)
}

func TestBatchRespectsThePause(t *testing.T) {
	s := start(t)
	pausing := lockproto.Load(lockproto.Settings{Prefix: "p:", FenceTTL: time.Hour, FailoverPause: time.Hour, HasOneAddress: true})
	a := lockproto.Acquire{Keys: mutex("p:a"), Owner: ann, TTL: hour, NotAfter: 9e15}.Encode(pausing)
	b := lockproto.Acquire{Keys: mutex("p:b"), Owner: bob, TTL: hour, NotAfter: 9e15}.Encode(pausing)
	keys := slices.Concat(a.Keys, b.Keys)
	acquire := func(step string, outcome lockproto.Outcome, held int64) {
		batch := lockproto.Request{Script: pausing.AcquireBatch, Keys: keys, Args: lockproto.PackAcquires([][]string{a.Args, b.Args})}
		for _, reply := range s.send(batch).([]any) {
			assert.Equal(t, must(lockproto.ReadAcquire(reply, mutex("p:a"))).Outcome, outcome, step)
		}
		assert.Equal(t, script.Number(s.Do(t, "EXISTS", "p:a", "p:b")), held, step)
	}

	acquire("a new server", lockproto.Paused, 0)

	record := s.Do(t, "GET", pausing.FirstPauseKey()).(string)
	s.Do(t, "SET", pausing.FirstPauseKey(), record[:len(record)-1]) // without its last digit, the end is in the past
	acquire("after the pause", lockproto.Granted, 2)
	s.send(lockproto.Request{Script: pausing.ReleaseBatch, Keys: keys, Args: []string{ann, bob}})
	assert.Equal(t, script.Number(s.Do(t, "EXISTS", "p:a", "p:b")), 0)

	s.Do(t, "FLUSHALL")
	acquire("after FLUSHALL", lockproto.Paused, 0)
}

func TestBatchRespectsThePauseInMemory(t *testing.T) {
	pausing := lockproto.Load(lockproto.Settings{Prefix: "p:", FenceTTL: time.Hour, FailoverPause: time.Hour, HasOneAddress: true})
	request := lockproto.Acquire{Keys: mutex("p:a"), Owner: ann, TTL: hour, NotAfter: 9e15}.Encode(pausing)
	request.Keys[len(request.Keys)-1] += ":renamed" // a Memory never pauses for the key's real name
	args := lockproto.PackAcquires([][]string{request.Args})

	replies, err := lockkeepertest.NewMemory().Eval(t.Context(), pausing.AcquireBatch.Source(), request.Keys, args)

	require.NoError(t, err)
	assert.Equal(t, must(lockproto.ReadAcquire(replies.([]any)[0], mutex("p:a"))).Outcome, lockproto.Paused)
}
