package doctor

import (
	"context"
	"strings"
	"sync"

	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/cli"
)

// A tidyConn remembers the keys with which a search for shards names a server. A search deletes its key at its end, but
// the doctor's time limits can cut it short on a slow link.
type tidyConn struct {
	*cli.Conn
	nameKeys sync.Map
}

// Eval implements lockkeeper.Conn.
func (c *tidyConn) Eval(ctx context.Context, src string, keys, args []string) (any, error) {
	if len(keys) == 2 && strings.HasSuffix(keys[1], ":lk-server") {
		c.nameKeys.Store(keys[1], true)
	}

	return c.Conn.Eval(ctx, src, keys, args)
}

func (c *tidyConn) deleteNameKeys(ctx context.Context) {
	for key := range c.nameKeys.Range {
		deleteKeys(ctx, c.Conn, key.(string))
	}
}
