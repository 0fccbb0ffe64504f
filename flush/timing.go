package flush

import (
	"context"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/script"
)

const (
	// writeTimeout is the timeout of one transaction.
	writeTimeout = 30 * time.Second

	// finishTimeout is how long the current batch may take after the process was asked to end.
	finishTimeout = 10 * time.Second

	// refusedDelay is how long a process leaves the job to others after Redis refused its
	// request, or after it stepped down.
	refusedDelay = 5 * time.Second

	// stepDownAfter is how long an active process fails before it steps down for a standby that
	// can reach the database.
	stepDownAfter = 30 * time.Second

	// minPausedDelay is the time until a mapping that was paused because of its table is tried
	// again. It doubles each time, up to maxPausedDelay.
	minPausedDelay = 5 * time.Second
	maxPausedDelay = time.Minute

	// waitingDelay is the shortest time until rows that wait for others are tried again.
	waitingDelay = time.Second

	// controlInterval is how often an idle active process looks for requests of operators.
	controlInterval = time.Second

	// reportInterval is how often a process reports its state.
	reportInterval = 2 * time.Second

	// syncInterval is how often a taker compares Redis with the database without a cause. No request fails if a
	// failover loses the copy of a parked entry, or if the database of an idle job is restored.
	syncInterval = 30 * time.Second

	// checkInterval is how often a standby checks that it could work.
	checkInterval = 5 * time.Second
)

// sleep waits, or returns the cause if ctx ends first.
func sleep(ctx context.Context, d time.Duration) error { return script.Sleep(ctx, d, nil) }
