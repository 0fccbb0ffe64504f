package rueidisconn

import (
	"context"
	"crypto/tls"
	"errors"
	"net"
	"reflect"
	"testing"
	"time"

	"github.com/redis/rueidis"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
	"github.com/lockkeeper/lockkeeper/internal/test/testcost"
	"github.com/lockkeeper/lockkeeper/lockkeepertest"
)

// options returns options with timeouts that never expire.
func options(to redistest.Target) rueidis.ClientOption {
	return rueidis.ClientOption{
		InitAddress:      []string{to.Addr},
		Username:         to.User,
		Password:         to.Password,
		SelectDB:         to.DB,
		TLSConfig:        to.TLS,
		Dialer:           net.Dialer{Timeout: time.Hour},
		ConnWriteTimeout: time.Hour,
	}
}

func connect(t testing.TB, opts rueidis.ClientOption) rueidis.Client {
	t.Helper()
	client, err := rueidis.NewClient(opts)
	require.NoError(t, err)
	t.Cleanup(client.Close)
	return client
}

// newUnpinged returns a Conn whose subscriptions never end because a ping is late.
func newUnpinged(client rueidis.Client) *Conn {
	conn := New(client)
	conn.ping = time.Hour
	return conn
}

func open(t *testing.T, to redistest.Target) lockkeeper.Conn {
	return newUnpinged(connect(t, options(to)))
}

// TestConformance runs the suite that every adapter has to pass, including those of other projects.
func TestConformance(t *testing.T) {
	t.Parallel()
	lockkeepertest.Conformance(t, func(t *testing.T) lockkeepertest.Fixture {
		return lockkeepertest.Fixture(redistest.StartFixture(t, open))
	})
}

func TestReplicas(t *testing.T) {
	t.Parallel()
	redistest.ReplicaSuite(t, open)
}

// The same suite checks the different ways in which rueidis sends a request.
func TestSuite(t *testing.T) {
	t.Parallel()
	for name, adjust := range map[string]func(*rueidis.ClientOption){
		"default":           func(*rueidis.ClientOption) {},
		"RESP2":             func(o *rueidis.ClientOption) { o.AlwaysRESP2, o.DisableCache = true, true },
		"always pipelining": func(o *rueidis.ClientOption) { o.AlwaysPipelining = true },
		"never pipelining":  func(o *rueidis.ClientOption) { o.DisableAutoPipelining = true },
		"single connection": func(o *rueidis.ClientOption) { o.PipelineMultiplex = -1 },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			if name != "default" {
				testcost.Long(t, "the other options")
			}
			redistest.Suite(t, func(t *testing.T, to redistest.Target) lockkeeper.Conn {
				opts := options(to)
				adjust(&opts)
				return newUnpinged(connect(t, opts))
			})
		})
	}
}

func openBridged(t *testing.T, to redistest.Target) lockkeeper.Conn {
	return New(connect(t, rueidis.ClientOption{
		InitAddress: []string{to.Addr},
		DialCtxFn: func(ctx context.Context, addr string, _ *net.Dialer, _ *tls.Config) (net.Conn, error) {
			return to.Bridge.Dial(ctx, "tcp", addr)
		},
	}))
}

func TestTiming(t *testing.T) {
	t.Parallel()
	redistest.TimingSuite(t, openBridged)
}

func TestLocksOnACluster(t *testing.T) {
	t.Parallel()
	redistest.ClusterSuite(t, openBridged)
}

func TestListenReturnsItsDedicatedConnection(t *testing.T) {
	t.Parallel()
	opts := options(redistest.Target{Addr: redistest.Start(t).Addr()})
	opts.BlockingPoolSize = 1
	conn := New(connect(t, opts))

	for range 5 {
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		require.ErrorIs(t, conn.Listen(ctx, "news", cancel, func(string) {}), context.Canceled)
	}
}

func TestHandshakeErrorIsReturnedAsReplyError(t *testing.T) {
	t.Parallel()
	server := redistest.Start(t, redistest.Args("--user", "worker", "on", ">pw", "~*", "&*", "+@all"))
	proxy := redistest.NewProxy(t, server.Addr())
	conn := New(connect(t, options(redistest.Target{Addr: proxy.Addr(), User: "worker", Password: "pw"})))

	server.Do(t, "ACL", "SETUSER", "worker", "resetpass", ">other")
	proxy.ResetConnections()
	var reply *lockkeeper.ReplyError
	redistest.WaitFor(t, "the server rejects the password", func() bool {
		_, err := conn.Eval(t.Context(), `return 1`, nil, nil)
		return errors.As(err, &reply)
	})

	assert.Equal(t, reply.Code, "WRONGPASS", reply)
}

func TestRESP3RepliesAreConvertedToRESP2(t *testing.T) {
	t.Parallel()
	server := redistest.Start(t)
	replies := map[string]any{
		`redis.setresp(3); return true`:                      int64(1),
		`redis.setresp(3); return {double = 0.5}`:            "0.5",
		`redis.setresp(3); return {map = {field = 'value'}}`: []any{"field", "value"},
		`redis.setresp(3); return {set = {member = true}}`:   []any{"member"},
	}
	if !redistest.IsRedis6(t) { // its scripts can't return any other RESP3 type
		replies[`redis.setresp(3); return {big_number = '12345678901'}`] = "12345678901"
		replies[`redis.setresp(3); return {verbatim_string = {format = 'txt', string = 'as it is'}}`] = "as it is"
	}

	for protocol, resp2 := range map[string]bool{"RESP2": true, "RESP3": false} {
		opts := options(redistest.Target{Addr: server.Addr()})
		opts.AlwaysRESP2, opts.DisableCache = resp2, resp2
		conn := New(connect(t, opts))
		for script, want := range replies {
			t.Run(protocol+" "+script, func(t *testing.T) {
				got, err := conn.Eval(t.Context(), script, nil, nil)

				assert.NoError(t, err)
				if !reflect.DeepEqual(got, want) {
					t.Errorf("got %#v, want %#v", got, want)
				}
			})
		}
	}
}

func TestClusterClientWorksAndRespectsDeadlines(t *testing.T) {
	t.Parallel()
	fastSync := redistest.Args("--repl-diskless-sync-delay", "0", "--repl-ping-replica-period", "1")
	nodes := redistest.StartCluster(t, 1, 1, fastSync)
	primary, replica := nodes[0], nodes[1]
	replica.Do(t, "CLUSTER", "REPLICATE", primary.Do(t, "CLUSTER", "MYID").(string))
	redistest.WaitFor(t, "the replica is known", func() bool {
		slots := primary.Do(t, "CLUSTER", "SLOTS").([]any)
		return len(slots[0].([]any)) == 4 // from, to, primary, replica
	})
	conn := New(connect(t, options(redistest.Target{Addr: primary.Addr()})))
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
	defer cancel()

	_, err := conn.Eval(ctx, `return redis.call('SET', KEYS[1], ARGV[1])`, []string{"key"}, []string{"1"})
	require.NoError(t, err)
	require.Equal(t, len(conn.client.Nodes()), len(nodes))

	// Scan finds the key once, although the client also knows the replica.
	var keys []string
	for key, err := range conn.Scan(ctx, "*") {
		require.NoError(t, err)
		keys = append(keys, key)
	}
	assert.SliceEqual(t, keys, []string{"key"})

	listened, cancel := context.WithCancel(ctx)
	defer cancel()
	assert.ErrorIs(t, conn.Listen(listened, "news", cancel, func(string) {}), context.Canceled)

	primary.Pause()
	defer primary.Resume()
	short, cancel := context.WithTimeout(ctx, 50*time.Millisecond)
	defer cancel()
	_, err = conn.Eval(short, `return 1`, []string{"key"}, nil)
	assert.ErrorIs(t, err, context.DeadlineExceeded, "Eval on a paused server")
}
