package doctor

import (
	"context"
	"strings"
	"sync"

	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/cli"
)

// A cleanupConn records the marker keys that shard detection writes to identify servers. Detection normally deletes
// them, but doctor's timeouts can interrupt it on a slow network.
type cleanupConn struct {
	*cli.Conn
	markerKeys sync.Map
}

// Eval implements lockkeeper.Conn.
func (c *cleanupConn) Eval(ctx context.Context, src string, keys, args []string) (any, error) {
	if len(keys) == 2 && strings.HasSuffix(keys[1], ":lk-server") {
		c.markerKeys.Store(keys[1], true)
	}

	return c.Conn.Eval(ctx, src, keys, args)
}

func (c *cleanupConn) deleteMarkerKeys(ctx context.Context) {
	for key := range c.markerKeys.Range {
		deleteKeys(ctx, c.Conn, key.(string))
	}
}
