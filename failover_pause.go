package lockkeeper

import (
	"context"
	"errors"

	"github.com/lockkeeper/lockkeeper/internal/lock/core"
	"github.com/lockkeeper/lockkeeper/internal/redis/replication"
)

// checkFailoverPause warns if Config.FailoverPause can't work because scripts can't read the server's identity. It
// probes once, in the background, after Redis responds to an acquire. The pause is implemented in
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
			c.isPauseChecked.Store(false) // retry on the next acquire
		}
	})
}
