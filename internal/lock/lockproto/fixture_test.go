package lockproto_test

import (
	"fmt"
	"reflect"
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/lock/core"
	"github.com/lockkeeper/lockkeeper/internal/lock/lockproto"
	"github.com/lockkeeper/lockkeeper/internal/redis/script"
	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

const (
	ann, bob, cyd  = "lk1:ann.1:", "lk1:bob.1:", "lk1:cyd.1:"
	annOf2, bobOf2 = "lk1:ann.1~2:", "lk1:bob.1~2:" // owners of a semaphore with two slots
)

var (
	scripts   = lockproto.Load(lockproto.Settings{FenceTTL: time.Hour})
	hour, day = lockproto.MillisOf(time.Hour), lockproto.MillisOf(24 * time.Hour)

	// onlyPosition joins a wait queue that has room for one.
	onlyPosition = lockproto.NewQueueTerms(core.Terms{TTL: time.Hour, Margin: time.Minute}, 1, "wake:").For(false)
)

func mutex(key string) *lockproto.Keys {
	keys := lockproto.KeysOf(key)
	return &keys
}

func shared(key string) *lockproto.Keys {
	keys := lockproto.KeysOf(key).ForSharer()
	return &keys
}

// A server runs the requests of one test on a real Redis.
type server struct {
	*redistest.Server
	t       *testing.T
	conn    *redistest.Conn
	dialect script.ShebangSupport
}

func start(t *testing.T, opts ...redistest.Option) *server {
	s := &server{Server: redistest.Start(t, opts...), t: t}
	s.conn = redistest.NewConn(s.Addr())
	t.Cleanup(s.conn.Close)
	return s
}

func (s *server) send(r lockproto.Request) any {
	s.t.Helper()
	reply, err := r.Script.Run(s.t.Context(), s.conn, &s.dialect, r.Keys, r.Args)
	require.NoError(s.t, err)
	return reply
}

func (s *server) acquire(a lockproto.Acquire) lockproto.AcquireReply {
	return must(lockproto.ReadAcquire(s.send(a.Encode(scripts)), a.Keys))
}

// take acquires a lock for an hour, with the label "first".
func (s *server) take(keys *lockproto.Keys, owner string) lockproto.Hold {
	s.t.Helper()
	reply := s.acquire(lockproto.Acquire{Keys: keys, Owner: owner, TTL: hour, Label: "first"})
	want(s.t, "the outcome for "+owner, reply.Outcome, lockproto.Granted)
	return lockproto.Hold{Keys: keys, Owner: owner, Slot: reply.Slot, Fence: uint64(reply.Fence)}
}

// value reads a lock with a plain command.
func (s *server) value(key string) script.Value {
	text, _ := s.Do(s.t, "GET", key).(string)
	value, _ := script.ParseValue(text)
	return value
}

// hoursLeft returns the TTL of a key, rounded.
func (s *server) hoursLeft(key string) int64 {
	return (script.Number(s.Do(s.t, "TTL", key)) + 1800) / 3600
}

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func errorOf[T any](_ T, err error) error { return err }

func want[T any](t *testing.T, what string, got, wanted T) {
	t.Helper()
	if !reflect.DeepEqual(got, wanted) {
		t.Errorf("%s: got %+v, want %+v", what, got, wanted)
	}
}

// soon waits for a result for a minute, which only a hang exceeds.
func soon[T any](t *testing.T, what string, result <-chan T) T {
	t.Helper()
	select {
	case v := <-result:
		return v
	case <-time.After(time.Minute):
		t.Fatalf("%s: no result after a minute", what)
		panic(fmt.Sprint("unreachable: ", what))
	}
}
