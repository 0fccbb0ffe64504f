package goredisconn

import (
	"context"
	"iter"
	"sync"

	"github.com/redis/go-redis/v9"

	"github.com/lockkeeper/lockkeeper/internal/redis/script"
)

// Scan implements lockkeeper.Scanner. Cluster primaries and ring shards are scanned sequentially.
// Iteration stops at the first error.
func (c *Conn) Scan(ctx context.Context, match string) iter.Seq2[string, error] {
	return func(yield func(string, error) bool) {
		servers, err := c.servers(ctx)
		if err != nil {
			yield("", failure(ctx, err))
			return
		}

		for _, server := range servers {
			if !server.scan(ctx, match, yield) {
				return
			}
		}
	}
}

// servers returns a Conn for each primary or shard that owns keys.
func (c *Conn) servers(ctx context.Context) ([]*Conn, error) {
	var each func(context.Context, func(context.Context, *redis.Client) error) error
	switch rdb := c.rdb.(type) {
	case *redis.ClusterClient:
		each = rdb.ForEachMaster
	case *redis.Ring:
		each = rdb.ForEachShard
	default:
		return []*Conn{c}, nil
	}

	var mu sync.Mutex
	var nodes []*redis.Client
	err := script.RunOrAbandon(ctx, func() error {
		return each(ctx, func(_ context.Context, rdb *redis.Client) error {
			mu.Lock()
			defer mu.Unlock()

			nodes = append(nodes, rdb)
			return nil
		})
	})

	if err != nil {
		return nil, err // nodes may still be modified concurrently
	}

	if cluster, ok := c.rdb.(*redis.ClusterClient); ok {
		nodes = script.SlotOwners(nodes, func(key string) (*redis.Client, error) { return cluster.MasterForKey(ctx, key) })
	}

	servers := make([]*Conn, len(nodes))
	for i, rdb := range nodes {
		servers[i] = newPlainConn(rdb, c.ping)
	}

	return servers, nil
}

// scan yields the keys of one server, and reports whether iteration should continue.
func (c *Conn) scan(ctx context.Context, match string, yield func(string, error) bool) bool {
	return script.ScanKeys("goredisconn", yield, func(cursor, count string) (any, error) {
		return c.do(ctx, &request{Cmd: redis.NewCmd(ctx, "scan", cursor, "match", match, "count", count)})
	})
}
