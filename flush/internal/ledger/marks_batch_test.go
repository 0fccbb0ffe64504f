package ledger_test

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"testing"

	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
	"github.com/lockkeeper/lockkeeper/internal/redis/script"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

// These tests cover the scripts that buffer their marks with lua/marks.lua.

// A markingPath is one way in which a worker marks keys.
type markingPath struct {
	prepare       func(l *testLedger, keys []string) // makes mark apply to all keys
	mark          func(l *testLedger, keys []string) error
	wantVersion   string // with %d for the number
	wantDigest    string
	worksWhenFull bool
}

var markingPaths = map[string]markingPath{
	"change capture": {
		prepare: (*testLedger).create,
		mark: func(l *testLedger, keys []string) error {
			_, err := l.MarkReported(l.t.Context(), "player", keys, ledger.MarkGone)
			return err
		},
		wantVersion: "0%dU", wantDigest: "kept",
	},
	"scan": {
		prepare: func(l *testLedger, keys []string) { l.setFields(l.keys.Digests("player"), keys, "old") },
		mark: func(l *testLedger, keys []string) error {
			_, err := l.RecordScanned(l.t.Context(), "player", digestsOf(keys, "new"))
			return err
		},
		wantVersion: "0%dU", wantDigest: "new",
	},
	"write of an outdated value": {
		prepare: func(l *testLedger, keys []string) { l.setFields(l.keys.Digests("player"), keys, "?new") },
		mark: func(l *testLedger, keys []string) error {
			return l.RecordWritten(l.t.Context(), firstEpoch, "player", digestsOf(keys, "old"))
		},
		wantVersion: "0%dU", wantDigest: "kept", worksWhenFull: true,
	},
	"delete": {
		prepare: func(l *testLedger, keys []string) { l.setFields(l.keys.Digests("player"), keys, "old") },
		mark: func(l *testLedger, keys []string) error {
			_, err := l.MarkDeleted(l.t.Context(), "player", keys)
			return err
		},
		wantVersion: "0%dD",
	},
	"intake": {
		prepare:     func(l *testLedger, keys []string) { l.do("SADD", l.keys.Changed, keys...) },
		mark:        func(l *testLedger, _ []string) error { return l.MarkIntake(l.t.Context()) },
		wantVersion: "%dU", worksWhenFull: true,
	},
	"staged changes": {
		prepare: func(l *testLedger, keys []string) { l.setFields(l.keys.Listed, keys, "token") },
		mark: func(l *testLedger, _ []string) error {
			_, err := l.MarkStagedChanges(l.t.Context(), jobTag+"ids")
			return err
		},
		wantVersion: "%dU", worksWhenFull: true,
	},
}

// The keys fill the largest request of each script, both outside the job's slot and in it.
func TestLargestBatchesAreMarked(t *testing.T) {
	keys := slices.Concat(numberedKeys("player:", 1001), numberedKeys(jobTag, 1001))
	for topology, open := range map[string]func(*testing.T) *testLedger{"server": newLedger, "cluster": newClusterLedger} {
		t.Run(topology, func(t *testing.T) {
			t.Parallel()
			shared := open(t)
			for name, path := range markingPaths {
				t.Run(name, func(t *testing.T) {
					l := shared.reset(t)
					path.prepare(l, keys)

					require.NoError(t, path.mark(l, keys))

					l.requireMarked(keys, path)
				})
			}
		})
	}
}

// HSCAN returns a compactly encoded hash in one page, so a request can have more marks than Lua can unpack.
func TestMarksBeyondTheUnpackLimit(t *testing.T) {
	l := newLedger(t).reset(t)
	l.server.Do(t, "CONFIG", "SET", "hash-max-ziplist-entries", "5000")
	keys, path := numberedKeys("", 4001), markingPaths["staged changes"]
	path.prepare(l, keys)

	require.NoError(t, path.mark(l, keys))

	l.requireMarked(keys, path)
}

func TestFullRedisMarksAllKeysOrChangesNothing(t *testing.T) {
	shared := newLedger(t)
	keys := numberedKeys("player:", 3)
	for name, path := range markingPaths {
		t.Run(name, func(t *testing.T) {
			l := shared.reset(t)
			path.prepare(l, keys)
			before := l.describe(keys)

			l.server.Do(t, "CONFIG", "SET", "maxmemory", "1")
			err := path.mark(l, keys)
			l.server.Do(t, "CONFIG", "SET", "maxmemory", "0")

			if !path.worksWhenFull {
				assert.ErrorContains(t, err, "OOM")
				assert.Equal(t, l.describe(keys), before)
				err = path.mark(l, keys)
			}
			require.NoError(t, err)
			l.requireMarked(keys, path)
		})
	}
}

// Redis doesn't roll back a failed script. A new digest without a mark would hide the change from later scans.
func TestFailedMarkKeepsTheDigest(t *testing.T) {
	shared := newLedger(t)
	keys := []string{"a"}
	for _, name := range []string{"scan", "write of an outdated value", "delete"} {
		t.Run(name, func(t *testing.T) {
			l, path := shared.reset(t), markingPaths[name]
			path.prepare(l, keys)
			before := l.do("HGETALL", l.keys.Digests("player"))
			l.server.Do(t, "ACL", "SETUSER", "default", "-zadd")

			assert.Error(t, path.mark(l, keys))

			assert.SliceEqual(t, l.do("HGETALL", l.keys.Digests("player")), before)
		})
	}
}

func TestDuplicateKeysActLikeSeparateRequests(t *testing.T) {
	shared := newLedger(t)
	keys := []string{"a", "b", "a"}
	for name, path := range markingPaths {
		if name == "intake" || name == "staged changes" {
			continue // they read their keys from a set or a hash
		}
		t.Run(name, func(t *testing.T) {
			markInBatches := func(size int) string {
				l := shared.reset(t)
				path.prepare(l, keys)
				for batch := range slices.Chunk(keys, size) {
					require.NoError(t, path.mark(l, batch))
				}
				return l.describe(keys)
			}

			assert.Equal(t, markInBatches(len(keys)), markInBatches(1))
		})
	}
}

// A scan can return a key twice, and its value can change in between.
func TestKeyScannedTwiceKeepsItsLastDigest(t *testing.T) {
	shared := newLedger(t)
	for name, tt := range map[string]struct{ first, second, wantDigest string }{
		"changed and changed back": {first: "new", second: "old", wantDigest: "?old"},
		"changed and forgotten":    {first: "new", second: ledger.SumForget, wantDigest: ""},
		"forgotten and recreated":  {first: ledger.SumForget, second: "old", wantDigest: "old"},
		"gone twice":               {first: ledger.SumGone, second: ledger.SumGone, wantDigest: "?gone"},
	} {
		t.Run(name, func(t *testing.T) {
			l := shared.reset(t)
			l.do("HSET", l.keys.Digests("player"), "a", "old")
			scanned := []ledger.Digest{{Key: "a", Sum: tt.first}, {Key: "a", Sum: tt.second}}

			_, err := l.RecordScanned(t.Context(), "player", scanned)

			require.NoError(t, err)
			l.requirePage("a")
			assert.SliceEqual(t, l.do("HMGET", l.keys.Digests("player"), "a"), []string{tt.wantDigest})
		})
	}
}

func TestChangeCaptureBatchesItsCommands(t *testing.T) {
	l := newLedger(t)
	keys := numberedKeys("player:", 100)
	l.create(keys)
	l.server.ResetStats(t)

	_, err := l.MarkReported(t.Context(), "player", keys, ledger.IgnoreGone)
	require.NoError(t, err)
	var written []ledger.Digest
	for _, mark := range l.requirePage(keys...).Marks {
		written = append(written, ledger.Digest{Key: mark.Key, Version: mark.Version, Sum: "new"})
	}
	require.NoError(t, l.RecordWritten(t.Context(), firstEpoch, "player", written))

	commands := l.server.Commands(t)
	assert.Equal(t, commands["zadd"], 1)
	assert.Equal(t, commands["hset"], 2, "one for the versions, and one for the digests")
	assert.Less(t, commands["hget"], int64(len(keys)))
}

// futureClock is ahead of the server's time, which makes the numbers of marks predictable.
const futureClock int64 = 8_000_000_000_000_000

// reset returns the ledger for a subtest, without marks or digests, and with its clock at futureClock.
func (l *testLedger) reset(t *testing.T) *testLedger {
	fresh := *l
	fresh.t = t
	fresh.do("DEL", l.keys.Dirty, l.keys.Versions, l.keys.Digests("player"))
	fresh.do("SET", l.keys.Clock, strconv.FormatInt(futureClock, 10))
	return &fresh
}

// do runs a command on one of the job's own keys, and returns its reply if that is an array.
func (l *testLedger) do(command, key string, args ...string) []string {
	l.t.Helper()
	return script.Texts(l.server.Do(l.t, append([]string{command, key}, args...)...))
}

// create creates keys, in any slot, until the end of the test.
func (l *testLedger) create(keys []string) {
	l.t.Helper()
	runOnEach := func(command string) {
		for _, key := range keys {
			_, err := l.conn.Eval(context.Background(), "return redis.call(ARGV[1], KEYS[1])", []string{key}, []string{command})
			require.NoError(l.t, err)
		}
	}
	runOnEach("INCR")
	l.t.Cleanup(func() { runOnEach("DEL") })
}

func (l *testLedger) setFields(hash string, fields []string, value string) {
	l.t.Helper()
	var args []string
	for _, field := range fields {
		args = append(args, field, value)
	}
	l.do("HSET", hash, args...)
}

// describe returns the dirty set, the clock, and the versions and digests of keys.
func (l *testLedger) describe(keys []string) string {
	l.t.Helper()
	return fmt.Sprint(l.do("ZRANGE", l.keys.Dirty, "0", "-1", "WITHSCORES"), l.do("MGET", l.keys.Clock),
		l.do("HMGET", l.keys.Versions, keys...), l.do("HMGET", l.keys.Digests("player"), keys...))
}

// requireMarked checks that exactly these keys are dirty, with consecutive numbers that end at the clock.
func (l *testLedger) requireMarked(keys []string, path markingPath) {
	l.t.Helper()
	dirty := l.do("ZRANGE", l.keys.Dirty, "0", "-1")
	require.SliceEqual(l.t, slices.Sorted(slices.Values(dirty)), slices.Sorted(slices.Values(keys)))

	versions := l.do("HMGET", l.keys.Versions, dirty...)
	digests := l.do("HMGET", l.keys.Digests("player"), dirty...)
	number := futureClock
	for i, key := range dirty {
		number++
		require.Equal(l.t, versions[i], fmt.Sprintf(path.wantVersion, number), key)
		require.Equal(l.t, digests[i], path.wantDigest, key)
	}
	require.SliceEqual(l.t, l.do("MGET", l.keys.Clock), []string{strconv.FormatInt(number, 10)})
}

func numberedKeys(prefix string, count int) []string {
	keys := make([]string, count)
	for i := range keys {
		keys[i] = prefix + strconv.Itoa(i)
	}
	return keys
}

func digestsOf(keys []string, sum string) []ledger.Digest {
	digests := make([]ledger.Digest, len(keys))
	for i, key := range keys {
		digests[i] = ledger.Digest{Key: key, Sum: sum}
	}
	return digests
}
