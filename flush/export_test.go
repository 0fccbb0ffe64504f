package flush

import "context"

// WarnOfServers lets a test wait for the checks that a worker runs in the background.
func (e *Engine) WarnOfServers(ctx context.Context) { e.warnOfServers(ctx) }
