package lockkeeper

import (
	"context"
	"errors"

	"github.com/lockkeeper/lockkeeper/internal/lock/core"
	"github.com/lockkeeper/lockkeeper/internal/redis/replication"
)

// checkFailoverPause warns if Config.FailoverPause can't work, because the server does not tell scripts its identity. It
// asks once, in the background, after the server has answered an acquire. The pause itself is in
// internal/lock/lockproto/lua/pause.lua.
func (c *Client) checkFailoverPause(ctx context.Context) {
	if c.isPauseChecked.Swap(true) {
		return
	}

	c.tasks.StartAwaited(func() {
		ctx, cancel := context.WithTimeout(c.tasks.WithValuesOf(ctx), core.MaxTry)
		defer cancel()

		err := c.replicas.CheckIdentity(ctx, c.scripts.FirstPauseKey())
		if errors.Is(err, replication.ErrNoIdentity) {
			c.cfg.Logger.Warn("the failover pause can't detect failovers, so a failover can give a lock to two holders", "error", err)
		} else if err != nil {
			c.isPauseChecked.Store(false) // the next acquire asks again
		}
	})
}
