package lockkeeper

import (
	"sync"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/backoff"
)

// An outage can end thousands of leases, so only the first maxLossWarnings in each lossWindow are logged by name.
const (
	maxLossWarnings = 10
	lossWindow      = 10 * time.Second
)

// recentLosses counts the leases lost in the current lossWindow.
type recentLosses struct {
	mu    sync.Mutex
	count int
	last  error
}

// logLoss warns that a lease was lost, once even if several goroutines detect it. It never waits for the logger.
func (c *Client) logLoss(l *Lease, cause error) {
	c.losses.mu.Lock()
	defer c.losses.mu.Unlock()

	if l.isLossLogged {
		return
	}

	l.isLossLogged = true
	if c.losses.count == 0 {
		c.tasks.Start(c.summarizeLosses)
	}

	c.losses.count++
	c.losses.last = cause
	if c.losses.count <= maxLossWarnings {
		c.noWaitLog.Warn("lease lost", "name", l.lock.name, "error", cause)
	}
}

// summarizeLosses waits for the end of the window, and logs how many warnings were suppressed.
func (c *Client) summarizeLosses() {
	_ = backoff.Sleep(c.tasks.Context(), lossWindow, nil) // Close ends the window early
	c.losses.mu.Lock()
	suppressed := c.losses.count - maxLossWarnings
	cause := c.losses.last
	c.losses.count = 0
	c.losses.mu.Unlock()
	if suppressed > 0 {
		c.noWaitLog.Warn("more leases lost", "count", suppressed, "error", cause)
	}
}
