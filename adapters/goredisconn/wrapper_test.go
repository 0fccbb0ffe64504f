package goredisconn

import (
	"context"
	"errors"
	"net"
	"reflect"
	"slices"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

// An opaqueClient keeps its client in a named field.
type opaqueClient struct {
	redis.UniversalClient // nil
	client                redis.UniversalClient
}

func (c opaqueClient) Process(ctx context.Context, cmd redis.Cmder) error {
	return c.client.Process(ctx, cmd)
}

// A prefixingClient rewrites keys without a hook.
type prefixingClient struct{ *redis.Client }

func (c prefixingClient) Process(ctx context.Context, cmd redis.Cmder) error {
	addPrefix(cmd)
	return c.Client.Process(ctx, cmd)
}

// A nestedClient has a second client for another purpose.
type nestedClient struct {
	sessions *redis.Client
	embeddingClient
}

// autoPipeliners returns the kinds of redis.AutoPipeliner that this version of go-redis has.
func autoPipeliners(t *testing.T, rdb redis.UniversalClient) map[string]redis.UniversalClient {
	clients := make(map[string]redis.UniversalClient)
	for _, name := range []string{"AutoPipeline", "AsyncAutoPipeline"} {
		if method := reflect.ValueOf(rdb).MethodByName(name); method.IsValid() {
			results := method.Call(nil)
			require.True(t, results[1].IsNil(), results[1])
			clients[name] = results[0].Interface().(redis.UniversalClient)
		}
	}
	return clients
}

func connectToCluster(t *testing.T, primaries int) *redis.ClusterClient {
	addrs := []string{redistest.StartCluster(t, primaries, 0)[0].Addr()}
	rdb := redis.NewClusterClient(&redis.ClusterOptions{Addrs: addrs, ReadTimeout: time.Hour})
	t.Cleanup(func() { _ = rdb.Close() })
	return rdb
}

func sortedKeys(ctx context.Context, conn *Conn) ([]string, error) {
	var keys []string
	for key, err := range conn.Scan(ctx, "*") {
		if err != nil {
			return nil, err
		}
		keys = append(keys, key)
	}
	slices.Sort(keys)
	return keys, nil
}

func TestWrappedClusterClient(t *testing.T) {
	t.Parallel()
	rdb := connectToCluster(t, 2)
	keys := []string{"a", "b"} // one on each primary
	for _, key := range keys {
		require.NoError(t, rdb.Set(t.Context(), key, 1, 0).Err())
	}
	wrappers := autoPipeliners(t, rdb)
	wrappers["struct"] = embeddingClient{rdb}
	wrappers["pointer"] = &embeddingClient{rdb}
	wrappers["nested"] = nestedClient{sessions: new(redis.Client), embeddingClient: embeddingClient{rdb}}

	for name, wrapper := range wrappers {
		t.Run(name, func(t *testing.T) {
			conn := New(wrapper)
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()

			found, err := sortedKeys(ctx, conn)
			assert.NoError(t, err)
			assert.SliceEqual(t, found, keys)

			_, err = conn.Eval(ctx, "return {err = 'ERR refused'}", keys[:1], nil)
			assert.ErrorContains(t, err, "refused")

			_, _, err = conn.EvalWait(ctx, "return 1", keys[:1], nil, 0, time.Second)
			assert.NoError(t, err)

			err = conn.Watch(ctx, lockkeeper.Watch{Key: "a", Patterns: []string{"*"}}, cancel, func(_, _ string) {})
			assert.ErrorIs(t, err, context.Canceled)
		})
	}

	t.Run("opaque", func(t *testing.T) {
		conn := New(opaqueClient{client: rdb})

		_, err := sortedKeys(t.Context(), conn)
		assert.ErrorContains(t, err, "can't scan a Redis Cluster")

		_, err = conn.Eval(t.Context(), "return 1", keys[:1], nil)
		assert.NoError(t, err)
	})
}

func TestOpaqueClientScansOnePrimary(t *testing.T) {
	t.Parallel()
	standalone := func(args ...string) func(*testing.T) redis.UniversalClient {
		return func(t *testing.T) redis.UniversalClient {
			return connect(t, options(redistest.Target{Addr: redistest.Start(t, redistest.Args(args...)).Addr()}))
		}
	}
	for name, start := range map[string]func(*testing.T) redis.UniversalClient{
		"standalone":          standalone(),
		"CLUSTER is denied":   standalone("--user", "default", "on", "nopass", "~*", "+@all", "-cluster"),
		"CLUSTER is hidden":   standalone("--rename-command", "CLUSTER", "HIDDEN"),
		"single-node cluster": func(t *testing.T) redis.UniversalClient { return connectToCluster(t, 1) },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			rdb := start(t)
			require.NoError(t, rdb.Set(t.Context(), "key", 1, 0).Err())

			keys, err := sortedKeys(t.Context(), New(opaqueClient{client: rdb}))

			assert.NoError(t, err)
			assert.SliceEqual(t, keys, []string{"key"})
		})
	}
}

func TestWrappedRingNeverReroutesKeys(t *testing.T) {
	t.Parallel()
	live, dead := redistest.Start(t), redistest.Start(t)
	opts := &redis.RingOptions{
		Addrs:              map[string]string{"live": live.Addr(), "dead": dead.Addr()},
		ReadTimeout:        time.Hour,
		HeartbeatFrequency: time.Millisecond,
		HeartbeatFn: func(_ context.Context, shard *redis.Client) bool {
			return shard.Options().Addr == live.Addr()
		},
	}
	ring := redis.NewRing(opts)
	defer ring.Close()
	redistest.WaitFor(t, "the ring drops a shard", func() bool { return ring.Len() == 1 })
	shards := ring.Options().NewConsistentHash([]string{"live", "dead"})
	conn := New(embeddingClient{ring})

	for _, key := range []string{"a", "b", "c", "d", "e", "f"} {
		_, err := conn.Eval(t.Context(), "return 1", []string{key}, nil)

		assert.Equal(t, err != nil, shards.Get(key) == "dead", key, err)
	}
}

func TestEvalWaitUsesTheSameKeysAsTheWrapper(t *testing.T) {
	t.Parallel()
	server := redistest.Start(t)
	const increment = "return redis.call('INCR', KEYS[1])"

	t.Run("wrapper adds a prefix", func(t *testing.T) {
		conn := New(prefixingClient{connect(t, options(redistest.Target{Addr: server.Addr()}))})

		_, err := conn.Eval(t.Context(), increment, []string{"a"}, nil)
		assert.NoError(t, err)
		_, _, err = conn.EvalWait(t.Context(), increment, []string{"a"}, nil, 0, time.Second)
		assert.ErrorContains(t, err, `rewrites the key "a" to "shop:a"`)

		assert.Equal(t, server.Do(t, "GET", "shop:a"), "1")
		assert.Equal(t, server.Do(t, "GET", "a"), nil)
	})

	t.Run("hook adds a prefix", func(t *testing.T) {
		rdb := connect(t, options(redistest.Target{Addr: server.Addr()}))
		rdb.AddHook(prefixHook{})

		_, _, err := New(embeddingClient{rdb}).EvalWait(t.Context(), increment, []string{"b"}, nil, 0, time.Second)

		assert.NoError(t, err)
		assert.Equal(t, server.Do(t, "GET", "shop:b"), "1")
	})
}

// The Process method of an asynchronous AutoPipeliner doesn't wait: see processAsync in go-redis's autopipeline.go.
func TestAutoPipelinerReportsFailures(t *testing.T) {
	t.Parallel()
	errDown := errors.New("the server is down")
	rdb := connect(t, &redis.Options{
		Dialer:        func(context.Context, string, string) (net.Conn, error) { return nil, errDown },
		DialerRetries: 1,
	})

	for name, wrapper := range autoPipeliners(t, rdb) {
		t.Run(name, func(t *testing.T) {
			conn := New(wrapper)

			_, err := conn.Eval(t.Context(), "return 1", nil, nil)

			assert.ErrorIs(t, err, errDown)
			assert.ErrorIs(t, conn.pingOnce(t.Context(), ""), errDown)
		})
	}
}

func TestSentinelIsRecognizedOnlyInAnEmbeddedClient(t *testing.T) {
	t.Parallel()
	rdb := redis.NewFailoverClient(&redis.FailoverOptions{MasterName: "mymaster"})
	defer rdb.Close()
	cycle := new(embeddingClient)
	cycle.UniversalClient = cycle

	assert.True(t, New(prefixingClient{rdb}).UsesSentinel())
	assert.False(t, New(nestedClient{sessions: rdb}).UsesSentinel(), "named field")
	assert.False(t, New(prefixingClient{}).UsesSentinel(), "nil client")
	assert.False(t, New(cycle).UsesSentinel(), "cycle")
}
