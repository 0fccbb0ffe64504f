package adapters_test

import (
	"context"
	"errors"
	"fmt"
	"net"
	"strings"
	"testing"

	"github.com/redis/go-redis/v9"
	"github.com/redis/rueidis"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

// A flush that read from a lagging replica would write an old value, and consider the key flushed. redigo has no
// option for replica reads.
//
//   - https://pkg.go.dev/github.com/redis/go-redis/v9#ClusterOptions
//   - https://pkg.go.dev/github.com/redis/rueidis#ClientOption
func TestReadsBypassReplicas(t *testing.T) {
	t.Parallel()
	nodes := redistest.StartCluster(t, 2, 1, redistest.Args("--repl-diskless-sync-delay", "0"))
	const key, keyOfOtherPrimary = "a", "b"
	primary, replica := nodes[1], nodes[2]
	replica.Do(t, "CLUSTER", "REPLICATE", primary.Do(t, "CLUSTER", "MYID").(string))
	for _, node := range nodes {
		redistest.WaitFor(t, "the slot map lists the replica", func() bool {
			primary.Do(t, "SET", key, "new") // it omits a replica that has received no write
			return strings.Contains(fmt.Sprint(node.Do(t, "CLUSTER", "SLOTS")), replica.Do(t, "CLUSTER", "MYID").(string))
		})
	}
	replica.Do(t, "ACL", "SETUSER", "default", "-get", "-scan") // a read that reaches it fails
	addrs := []string{nodes[0].Addr()}
	reads := []lockkeeper.Command{{Head: []string{"GET"}, Key: keyOfOtherPrimary}, {Head: []string{"GET"}, Key: key}}
	isRead := func(cmd rueidis.Completed) bool { return cmd.IsReadOnly() }

	for name, conn := range map[string]lockkeeper.Conn{
		"ReadOnly":       newGoRedis(t, redis.NewClusterClient(&redis.ClusterOptions{Addrs: addrs, ReadOnly: true})),
		"RouteByLatency": newGoRedis(t, redis.NewClusterClient(&redis.ClusterOptions{Addrs: addrs, RouteByLatency: true})),
		"RouteRandomly":  newGoRedis(t, redis.NewClusterClient(&redis.ClusterOptions{Addrs: addrs, RouteRandomly: true})),
		"SendToReplicas": newRueidis(t, rueidis.ClientOption{InitAddress: addrs, SendToReplicas: isRead}),
	} {
		t.Run(name, func(t *testing.T) {
			for range 20 {
				reply, err := conn.(lockkeeper.Commander).Command(t.Context(), "GET", key)
				require.NoError(t, err)
				assert.Equal[any](t, reply, "new")

				reply, err = conn.Eval(t.Context(), "return redis.call('GET', KEYS[1])", []string{key}, nil)
				require.NoError(t, err)
				assert.Equal[any](t, reply, "new")

				replies, err := conn.(lockkeeper.Pipeliner).Pipeline(t.Context(), reads)
				require.NoError(t, err)
				assert.SliceEqual(t, replies, []any{nil, "new"})

				for _, err := range conn.(lockkeeper.Scanner).Scan(t.Context(), "*") {
					require.NoError(t, err)
				}
			}

			_, err := conn.(lockkeeper.Commander).Command(t.Context(), "LLEN", key)
			assert.True(t, errors.As(err, new(*lockkeeper.ReplyError)), "want a WRONGTYPE reply, got", err)
		})
	}

	t.Run("go-redis retries part of a pipeline", func(t *testing.T) {
		errUnreachable := errors.New("the primary is unreachable")
		dial := func(ctx context.Context, network, addr string) (net.Conn, error) {
			if addr == primary.Addr() {
				return nil, errUnreachable
			}
			return new(net.Dialer).DialContext(ctx, network, addr)
		}
		options := &redis.ClusterOptions{Addrs: addrs, ReadOnly: true, Dialer: dial, DialerRetries: 1}
		conn := newGoRedis(t, redis.NewClusterClient(options))

		replies, err := conn.(lockkeeper.Pipeliner).Pipeline(t.Context(), reads)

		assert.ErrorIs(t, err, errUnreachable, "replies:", replies)
	})
}
