package adapters_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	redigo "github.com/gomodule/redigo/redis"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/adapters/redigoconn"
	"github.com/lockkeeper/lockkeeper/internal/redis/script"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

// A watch is a running call of Watch.
type watch struct {
	messages chan string // "channel payload"
	ended    chan error
}

// startWatch returns when the watch is ready.
func startWatch(ctx context.Context, t *testing.T, conn lockkeeper.Conn, spec lockkeeper.Watch) watch {
	t.Helper()
	w := watch{messages: make(chan string, 10), ended: make(chan error, 1)}
	ready := make(chan struct{})
	onMessage := func(channel, payload string) { w.messages <- channel + " " + payload }
	go func() { w.ended <- conn.(lockkeeper.Watcher).Watch(ctx, spec, func() { close(ready) }, onMessage) }()

	select {
	case <-ready:
	case err := <-w.ended:
		t.Fatalf("Watch returned %v, want it to become ready", err)
	}
	return w
}

func (w watch) assertReceives(t *testing.T, want string) {
	t.Helper()
	select {
	case got := <-w.messages:
		assert.Equal(t, got, want)
	case err := <-w.ended:
		t.Fatalf("Watch returned %v, want the message %q", err, want)
	}
}

// assertWatchesWork watches a key with keyspace notifications, and then with client tracking. For the messages, see
// https://redis.io/docs/latest/develop/reference/client-side-caching/ and .../develop/pubsub/keyspace-notifications/.
func assertWatchesWork(t *testing.T, conn lockkeeper.Conn, server *redistest.Server, key string) {
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()

	w := startWatch(ctx, t, conn, lockkeeper.Watch{Key: key, Patterns: []string{"other", "__keyspace@*__:" + key}})
	server.Do(t, "SET", key, "1")
	w.assertReceives(t, "__keyspace@0__:"+key+" set")
	cancel()
	assert.ErrorIs(t, <-w.ended, context.Canceled)

	tracking := lockkeeper.Watch{Key: key, Prefixes: []string{"other", key}}
	w = startWatch(t.Context(), t, conn, tracking)
	server.Do(t, "SET", key, "2")
	w.assertReceives(t, script.InvalidationChannel+" "+key)
	server.Do(t, "FLUSHALL")
	assert.ErrorIs(t, <-w.ended, script.ErrInvalidatedAll)

	w = startWatch(t.Context(), t, conn, tracking)
	server.Do(t, "CLIENT", "KILL", "TYPE", "pubsub") // the type whose output buffer the server limits
	assert.Error(t, <-w.ended, "a closed connection must end the watch with an error")
}

var withNotifications = redistest.Args("--notify-keyspace-events", "KA")

func TestWatchReportsChangesAndErrors(t *testing.T) {
	t.Parallel()
	server := redistest.Start(t, withNotifications)
	pool := &redigo.Pool{Dial: func() (redigo.Conn, error) { return redigo.Dial("tcp", server.Addr()) }}
	defer pool.Close()
	conns := map[string]lockkeeper.Conn{"redigo": redigoconn.New(pool)}
	for _, a := range adapters {
		conns[a.name] = a.single(t, server.Addr())
	}

	for name, conn := range conns {
		t.Run(name, func(t *testing.T) { assertWatchesWork(t, conn, server, "k") })
		info, err := script.PlainInfo(t.Context(), conn, "replication")
		assert.Contains(t, info, "role:master", name, err)
	}

	server.Do(t, "ACL", "SETUSER", "default", "-psubscribe")
	for name, conn := range conns {
		t.Run(name+" without permission", func(t *testing.T) {
			spec := lockkeeper.Watch{Key: "k", Patterns: []string{"*"}}
			ready := func() { t.Error("ready must not be called") }

			err := conn.(lockkeeper.Watcher).Watch(t.Context(), spec, ready, nil)

			var reply *lockkeeper.ReplyError
			require.True(t, errors.As(err, &reply), err)
			assert.Equal(t, reply.Code, "NOPERM")
		})
	}
}

// Redis Cloud and Redis Software have tracking only in RESP3, and without REDIRECT:
// https://redis.io/docs/latest/operate/rs/references/compatibility/client-side-caching/
func TestWatchWithoutRedirect(t *testing.T) {
	t.Parallel()
	server := redistest.Start(t, withNotifications)
	addr := redistest.Service{Command: func(words []string) []string {
		if slices.Contains(words, "REDIRECT") {
			return []string{"CLIENT", "TRACKING", "ON", "UNKNOWN"}
		}
		return words
	}}.Start(t, server)

	for _, a := range adapters {
		t.Run(a.name, func(t *testing.T) { assertWatchesWork(t, a.single(t, addr), server, "k") })
	}
}

func TestWatchAndPipelineOnACluster(t *testing.T) {
	t.Parallel()
	nodes := redistest.StartCluster(t, 3, 0, withNotifications)
	keys := []string{"b", "c", "a"} // one on each node

	for _, a := range adapters {
		t.Run(a.name, func(t *testing.T) {
			conn := a.cluster(t, []string{nodes[0].Addr()})

			// A flush job with change capture sends this command.
			slots, err := conn.(lockkeeper.Commander).Command(t.Context(), "CLUSTER", "SLOTS")
			assert.NoError(t, err)
			ranges, _ := slots.([]any)
			assert.Len(t, ranges, len(nodes))

			for i, key := range keys {
				assertWatchesWork(t, conn, nodes[i], key)
				nodes[i].Do(t, "HSET", key, "name", key)
			}

			replies, err := conn.(lockkeeper.Pipeliner).Pipeline(t.Context(), []lockkeeper.Command{
				{Head: []string{"HMGET"}, Key: "b", Tail: []string{"name", "none"}},
				{Head: []string{"HMGET"}, Key: "c", Tail: []string{"name", "none"}},
				{Head: []string{"HMGET"}, Key: "a", Tail: []string{"name", "none"}},
				{Head: []string{"GET"}, Key: "missing"},
				{Head: []string{"EVAL", "return KEYS[1] .. ARGV[1]", "1"}, Key: "a", Tail: []string{"z"}},
				{Head: []string{"GET"}, Key: "a"},
			})

			assert.NoError(t, err)
			const want = "[[b <nil>] [c <nil>] [a <nil>] <nil> az WRONGTYPE"
			if got := fmt.Sprint(replies); !strings.HasPrefix(got, want) {
				t.Errorf("got %s, want the prefix %s", got, want)
			}
		})
	}
}
