package lockproto_test

import (
	"fmt"
	"slices"
	"testing"

	"github.com/lockkeeper/lockkeeper/internal/lock/lockproto"
	"github.com/lockkeeper/lockkeeper/internal/redis/script"
)

func TestBatchTakesAndReleasesEachLock(t *testing.T) {
	s := start(t)
	a := lockproto.Acquire{Keys: mutex("a"), Owner: ann, TTL: hour, Label: "both", NotAfter: 9e15}.Encode(scripts)
	b := lockproto.Acquire{Keys: mutex("b"), Owner: bob, TTL: hour, Label: "both", NotAfter: 8e15}.Encode(scripts)
	keys, args := slices.Concat(a.Keys, b.Keys), lockproto.PackAcquires([][]string{a.Args, b.Args})
	want(t, "the arguments", args, []string{"3600000", "both", "8000000000000000", "", ann, bob})
	s.send(lockproto.Request{Script: scripts.AcquireBatch, Keys: keys, Args: args})
	want(t, "the owners", []string{s.value("a").Owner, s.value("b").Owner}, []string{"ann.1", "bob.1"})

	a = lockproto.Release{Keys: mutex("a"), Owner: ann}.Encode(scripts)
	b = lockproto.Release{Keys: mutex("b"), Owner: bob}.Encode(scripts)
	s.send(lockproto.Request{Script: scripts.ReleaseBatch, Keys: keys, Args: lockproto.PackReleases([][]string{a.Args, b.Args})})
	want(t, "the locks left", script.Number(s.Do(t, "EXISTS", "a", "b")), 0)
}

func TestBatchLosesNoArgument(t *testing.T) {
	keys := mutex("a")
	argsOf := func(a lockproto.Acquire) []string {
		a.Keys = keys
		return a.Encode(scripts).Args
	}
	plain := argsOf(lockproto.Acquire{})
	want(t, "with a place", lockproto.CanBatchAcquire(argsOf(lockproto.Acquire{NotAfter: 1, Position: onlyPosition})), true)
	want(t, "with Since", lockproto.CanBatchAcquire(argsOf(lockproto.Acquire{NotAfter: 1, Position: onlyPosition, Since: 1})), false)
	want(t, "without NotAfter", lockproto.CanBatchAcquire(plain), false)
	want(t, "another owner", lockproto.AcquiresFit(plain, argsOf(lockproto.Acquire{Owner: bob, NotAfter: 1})), true)
	for _, other := range []lockproto.Acquire{{TTL: day}, {Label: "other"}, {Position: onlyPosition}} {
		want(t, fmt.Sprint(other), lockproto.AcquiresFit(plain, argsOf(other)), false)
	}
	for release, can := range map[lockproto.Release]bool{
		{Keys: keys}:               true,
		{Keys: keys, UsedFence: 7}: false,
		{Keys: keys, Next: lockproto.Acquire{Owner: bob}}: false,
	} {
		want(t, fmt.Sprint(release), lockproto.CanBatchRelease(release.Encode(scripts).Args), can)
	}
}

func TestDuplicateReleaseInABatchSucceedsOnce(t *testing.T) {
	s := start(t)
	r := lockproto.Release{Keys: s.take(mutex("a"), ann).Keys, Owner: ann}.Encode(scripts)
	batch := lockproto.Request{Script: scripts.ReleaseBatch, Keys: slices.Concat(r.Keys, r.Keys), Args: lockproto.PackReleases([][]string{r.Args, r.Args})}
	for i, reply := range s.send(batch).([]any) {
		want(t, fmt.Sprint("release ", i), must(lockproto.ReadRelease(reply)).IsReleased, i == 0)
	}
}
