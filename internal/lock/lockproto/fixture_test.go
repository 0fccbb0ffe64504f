package lockproto_test

import (
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/lock/core"
	"github.com/lockkeeper/lockkeeper/internal/lock/lockproto"
	"github.com/lockkeeper/lockkeeper/internal/redis/script"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

const (
	ann, bob, cyd  = "lk1:ann.1:", "lk1:bob.1:", "lk1:cyd.1:"
	annOf2, bobOf2 = "lk1:ann.1~2:", "lk1:bob.1~2:" // owners of a semaphore with two slots

	staleFence = 7    // a fencing token that no hold has
	highFence  = 4e15 // a fencing token that is ahead of the server's clock, in microseconds

	notSubscribed = false
)

var (
	scripts   = lockproto.Load(lockproto.Settings{FenceTTL: time.Hour})
	hour, day = lockproto.MillisOf(time.Hour), lockproto.MillisOf(24 * time.Hour)

	leaseTerms = core.Terms{TTL: time.Hour, Margin: time.Minute}

	// onlyPosition joins a wait queue that has room for one.
	onlyPosition = lockproto.NewQueueTerms(leaseTerms, 1, "wake:").For(notSubscribed)
)

func mutex(key string) *lockproto.Keys {
	keys := lockproto.KeysOf(key)
	return &keys
}

func shared(key string) *lockproto.Keys {
	keys := lockproto.KeysOf(key).ForSharer()
	return &keys
}

// A realRedis runs the requests of one test on a real Redis.
type realRedis struct {
	*redistest.Server
	t       *testing.T
	conn    *redistest.Conn
	dialect script.ShebangSupport
}

func startRedis(t *testing.T, opts ...redistest.Option) *realRedis {
	s := &realRedis{Server: redistest.Start(t, opts...), t: t}
	s.conn = redistest.NewConn(s.Addr())
	t.Cleanup(s.conn.Close)
	return s
}

// run runs a subtest on the same Redis, which it empties first.
func (rr *realRedis) run(name string, test func(*testing.T, *realRedis)) {
	rr.t.Run(name, func(t *testing.T) {
		rr.Do(t, "FLUSHDB")
		test(t, &realRedis{Server: rr.Server, t: t, conn: rr.conn})
	})
}

func (rr *realRedis) send(r lockproto.Request) any {
	rr.t.Helper()
	reply, err := r.Script.Run(rr.t.Context(), rr.conn, &rr.dialect, r.Keys, r.Args)
	require.NoError(rr.t, err)
	return reply
}

func (rr *realRedis) acquire(a lockproto.Acquire) lockproto.AcquireReply {
	return must(lockproto.ReadAcquire(rr.send(a.Encode(scripts)), a.Keys))
}

// mustAcquire acquires a lock for an hour, with the label "first".
func (rr *realRedis) mustAcquire(keys *lockproto.Keys, owner string) lockproto.Hold {
	rr.t.Helper()
	reply := rr.acquire(lockproto.Acquire{Keys: keys, Owner: owner, TTL: hour, Label: "first"})
	assert.Equal(rr.t, reply.Outcome, lockproto.Granted, owner)
	return lockproto.Hold{Keys: keys, Owner: owner, Slot: reply.Slot, Fence: uint64(reply.Fence)}
}

// value reads a lock with a plain command.
func (rr *realRedis) value(key string) script.Value {
	text, _ := rr.Do(rr.t, "GET", key).(string)
	value, _ := script.ParseValue(text)
	return value
}

// hoursLeft returns the TTL of a key, rounded.
func (rr *realRedis) hoursLeft(key string) int64 {
	return (script.Number(rr.Do(rr.t, "TTL", key)) + 1800) / 3600
}

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func errorOf[T any](_ T, err error) error { return err }
