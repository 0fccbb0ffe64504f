package lockproto_test

import (
	"testing"

	"github.com/lockkeeper/lockkeeper/internal/lock/lockproto"
	"github.com/lockkeeper/lockkeeper/internal/redis/script"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

// batchOf combines requests into one call of a batch script.
func batchOf(batch *script.Script, pack func([][]string) []string, requests ...lockproto.Request) lockproto.Request {
	var keys []string
	var args [][]string
	for _, request := range requests {
		keys = append(keys, request.Keys...)
		args = append(args, request.Args)
	}
	return lockproto.Request{Script: batch, Keys: keys, Args: pack(args)}
}

func TestBatchAcquiresAndReleasesEachLock(t *testing.T) {
	s := startRedis(t)
	a := lockproto.Acquire{Keys: mutex("a"), Owner: ann, TTL: hour, Label: "both", NotAfter: 9e15}.Encode(scripts)
	b := lockproto.Acquire{Keys: mutex("b"), Owner: bob, TTL: hour, Label: "both", NotAfter: 8e15}.Encode(scripts)
	batch := batchOf(scripts.AcquireBatch, lockproto.PackAcquires, a, b)
	assert.SliceEqual(t, batch.Args, []string{"3600000", "both", "8000000000000000", "", ann, bob})

	s.send(batch)
	assert.Equal(t, s.value("a").Owner, "ann.1")
	assert.Equal(t, s.value("b").Owner, "bob.1")

	a = lockproto.Release{Keys: mutex("a"), Owner: ann}.Encode(scripts)
	b = lockproto.Release{Keys: mutex("b"), Owner: bob}.Encode(scripts)
	s.send(batchOf(scripts.ReleaseBatch, lockproto.PackReleases, a, b))
	assert.Equal(t, script.Number(s.Do(t, "EXISTS", "a", "b")), 0)
}

func TestBatchLosesNoArgument(t *testing.T) {
	keys := mutex("a")
	argsOf := func(a lockproto.Acquire) []string {
		a.Keys = keys
		return a.Encode(scripts).Args
	}
	plain := argsOf(lockproto.Acquire{})

	canBatch := func(a lockproto.Acquire) bool { return lockproto.CanBatchAcquire(argsOf(a)) }
	assert.True(t, canBatch(lockproto.Acquire{NotAfter: 1, Position: onlyPosition}), "with a queue position")
	assert.False(t, canBatch(lockproto.Acquire{NotAfter: 1, Position: onlyPosition, Since: 1}), "with Since")
	assert.False(t, canBatch(lockproto.Acquire{}), "without NotAfter")

	fits := func(a lockproto.Acquire) bool { return lockproto.AcquiresFit(plain, argsOf(a)) }
	assert.True(t, fits(lockproto.Acquire{Owner: bob, NotAfter: 1}), "another owner and deadline")
	assert.False(t, fits(lockproto.Acquire{TTL: day}), "another TTL")
	assert.False(t, fits(lockproto.Acquire{Label: "other"}), "another label")
	assert.False(t, fits(lockproto.Acquire{Position: onlyPosition}), "another queue position")

	canBatchRelease := func(r lockproto.Release) bool { return lockproto.CanBatchRelease(r.Encode(scripts).Args) }
	assert.True(t, canBatchRelease(lockproto.Release{Keys: keys}), "a plain release")
	assert.False(t, canBatchRelease(lockproto.Release{Keys: keys, UsedFence: 7}), "with UsedFence")
	assert.False(t, canBatchRelease(lockproto.Release{Keys: keys, Next: lockproto.Acquire{Owner: bob}}), "with Next")
}

func TestDuplicateReleaseInABatchSucceedsOnce(t *testing.T) {
	s := startRedis(t)
	hold := s.mustAcquire(mutex("a"), ann)
	release := lockproto.Release{Keys: hold.Keys, Owner: ann}.Encode(scripts)

	replies := s.send(batchOf(scripts.ReleaseBatch, lockproto.PackReleases, release, release)).([]any)

	require.Len(t, replies, 2)
	assert.True(t, must(lockproto.ReadRelease(replies[0])).IsReleased, "the first release")
	assert.False(t, must(lockproto.ReadRelease(replies[1])).IsReleased, "the duplicate")
}
