package lockproto_test

import (
	"slices"
	"strings"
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

	pauseKey := request.Keys[len(request.Keys)-1]
	assert.True(t, lockproto.IsPauseKey(pauseKey), pauseKey)
	assert.Equal(t, script.Slot(pauseKey), script.Slot("p:a"))

	reply := must(lockproto.ReadAcquire(startRedis(t).send(request), mutex("p:a")))
	assert.Equal(t, reply.Outcome, lockproto.Paused, "a new server must start with a pause")
}

var pauseOnOneServer = lockproto.Settings{
	Prefix: "p:", FenceTTL: time.Hour, FailoverPause: time.Hour, HasOneAddress: true,
}

// Any end other than 0 would lie in the future again if the server's clock were set back far enough.
func TestEndedPauseIsStoredAsZero(t *testing.T) {
	s := startRedis(t)
	pausing := lockproto.Load(pauseOnOneServer)
	acquire := func(key string) lockproto.Outcome {
		request := lockproto.Acquire{Keys: mutex(key), Owner: ann, TTL: hour}.Encode(pausing)
		return must(lockproto.ReadAcquire(s.send(request), mutex(key))).Outcome
	}
	require.Equal(t, acquire("p:a"), lockproto.Paused)
	record := s.Do(t, "GET", pausing.FirstPauseKey()).(string)
	serverIDs := record[:strings.LastIndexByte(record, ':')]
	s.Do(t, "SET", pausing.FirstPauseKey(), record[:len(record)-1]) // without its last digit, the end is in the past

	assert.Equal(t, acquire("p:a"), lockproto.Granted)

	assert.Equal[any](t, s.Do(t, "GET", pausing.FirstPauseKey()), serverIDs+":0")
	assert.Equal(t, acquire("p:b"), lockproto.Granted)
}

// Locks with different settings share the pause key.
func TestShortPauseDoesNotShortenRunningPause(t *testing.T) {
	s := startRedis(t)
	short := pauseOnOneServer
	short.FailoverPause = time.Millisecond
	long := lockproto.Load(pauseOnOneServer)
	s.send(lockproto.Acquire{Keys: mutex("p:a"), Owner: ann, TTL: hour}.Encode(long))
	record := s.Do(t, "GET", long.FirstPauseKey())

	reply := s.send(lockproto.Acquire{Keys: mutex("p:b"), Owner: bob, TTL: hour}.Encode(lockproto.Load(short)))

	assert.Equal(t, must(lockproto.ReadAcquire(reply, mutex("p:b"))).Outcome, lockproto.Paused)
	assert.Equal(t, s.Do(t, "GET", long.FirstPauseKey()), record)
}

func TestBatchRespectsThePause(t *testing.T) {
	s := startRedis(t)
	pausing := lockproto.Load(pauseOnOneServer)
	a := lockproto.Acquire{Keys: mutex("p:a"), Owner: ann, TTL: hour, NotAfter: 9e15}.Encode(pausing)
	b := lockproto.Acquire{Keys: mutex("p:b"), Owner: bob, TTL: hour, NotAfter: 9e15}.Encode(pausing)
	keys := slices.Concat(a.Keys, b.Keys)
	acquire := func(step string, outcome lockproto.Outcome, held int64) {
		for _, reply := range s.send(batchOf(pausing.AcquireBatch, lockproto.PackAcquires, a, b)).([]any) {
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
	pausing := lockproto.Load(pauseOnOneServer)
	request := lockproto.Acquire{Keys: mutex("p:a"), Owner: ann, TTL: hour, NotAfter: 9e15}.Encode(pausing)
	request.Keys[len(request.Keys)-1] += ":renamed" // a Memory never pauses for the key's real name
	args := lockproto.PackAcquires([][]string{request.Args})

	replies, err := lockkeepertest.NewMemory().Eval(t.Context(), pausing.AcquireBatch.Source(), request.Keys, args)

	require.NoError(t, err)
	assert.Equal(t, must(lockproto.ReadAcquire(replies.([]any)[0], mutex("p:a"))).Outcome, lockproto.Paused)
}
