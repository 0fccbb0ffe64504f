package lockkeeper

import (
	"context"
	"errors"

	"github.com/lockkeeper/lockkeeper/internal/core"
	"github.com/lockkeeper/lockkeeper/internal/replication"
)

// checkPause asks the server once, in the background, whether it tells scripts enough for Config.FailoverPause. It
// is called after an acquire that the server has answered. The pause itself is in internal/lockproto/lua/pause.lua.
func (c *Client) checkPause(ctx context.Context) {
	if c.isPauseChecked.Swap(true) {
		return
	}
	c.tasks.StartAwaited(func() {
		ctx, cancel := context.WithTimeout(c.tasks.WithValuesOf(ctx), core.MaxTry)
		defer cancel()
		err := c.replicas.CheckIdentity(ctx, c.scripts.FirstPauseKey())
		if errors.Is(err, replication.ErrNoIdentity) {
			c.cfg.Logger.Warn("the failover pause does not notice a failover, so a lock can get a second holder then", "error", err)
		} else if err != nil {
			c.isPauseChecked.Store(false) // the next acquire asks again
		}
	})
}
