package lockkeeper

import (
	"context"
	"errors"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/lock/core"
	"github.com/lockkeeper/lockkeeper/internal/lock/lockproto"
	"github.com/lockkeeper/lockkeeper/internal/redis/breaker"
	"github.com/lockkeeper/lockkeeper/internal/redis/script"
	"github.com/lockkeeper/lockkeeper/internal/redis/transport"
)

// This file makes a holder stop before a new caller starts after a restart of Redis (see internal/lock/core/restart.go).
// The holder doesn't restore its lock, because it can't tell whether someone has held or broken it in the meantime.

// A restartWatch is the subscription of a client that holds leases, but has no listener for waiters.
type restartWatch struct {
	stop      context.CancelFunc // nil unless watchForRestart is running
	notBefore core.Instant       // when it may start again
	neededAt  core.Instant       // when the watchdog last had something to do
}

const (
	watchRequestTimeout = 3 * time.Second

	watchLinger       = 3 * time.Second  // after the last lease, so that frequent calls share a subscription
	brokenWatchPause  = time.Second      // after a connection has failed
	refusedWatchPause = 10 * time.Minute // if the server or the Conn has no subscription to spare
)

// planWatchLocked starts or stops the watch. wake is the watchdog's next wake-up, and the result replaces it.
func (c *Client) planWatchLocked(now, wake core.Instant) core.Instant {
	w := &c.restartWatch
	if wake != core.Never {
		w.neededAt = now
	}

	switch {
	case !c.mayRestart || c.listener.isStarted:
		return wake
	case w.stop != nil && now.Sub(w.neededAt) >= watchLinger:
		w.stop()
		return wake
	case w.stop != nil:
		return min(wake, w.neededAt.Add(watchLinger))
	case wake == core.Never:
		return wake
	case now < w.notBefore:
		return min(wake, w.notBefore)
	}

	wake = min(wake, now.Add(core.WatchAfter)) // a new lease doesn't wake the watchdog
	for _, l := range c.watchdog.Leases() {
		h := holdOf(l)
		startAt := h.current.began.Add(core.WatchAfter)
		if startAt > now {
			wake = min(wake, startAt)
			continue
		}

		ctx, stop := context.WithCancel(c.renewalContextLocked(l))
		w.stop = stop
		c.tasks.Start(func() { c.watchForRestart(ctx, h.lock.key()) })
		break
	}

	return wake
}

// watchForRestart subscribes once, and renews all leases when the subscription begins and when it breaks. It logs nothing,
// because leases work without it.
func (c *Client) watchForRestart(ctx context.Context, key string) {
	server, err := c.readServer(ctx, key, watchRequestTimeout)
	isBroken := breaker.MayBeRestarting(err)
	if server.HasSpareConnections() {
		err = script.Listen(script.WithQuiet(ctx), c.conn, c.channelPrefix()+c.id, func() {
			c.mu.Lock()
			defer c.mu.Unlock()

			isBroken = true    // if it ends from now on
			c.renewNowLocked() // Redis may have restarted since the grant
		}, func(string) {})
		isBroken = isBroken || breaker.IsUnsent(err) // a proxy without Pub/Sub accepts the connection, and closes it
	}

	isStopped := ctx.Err() != nil
	c.mu.Lock()
	defer c.mu.Unlock()

	w := &c.restartWatch
	w.stop()
	w.stop = nil
	switch now := c.clock.Now(); {
	case isStopped:
	case isBroken:
		w.notBefore = now.Add(brokenWatchPause)
		c.renewNowLocked()
	case breaker.MayBeRestarting(err): // a restart during SUBSCRIBE looks like a proxy without Pub/Sub
		w.notBefore = now.Add(refusedWatchPause)
		c.renewNowLocked()
	default:
		w.notBefore = now.Add(refusedWatchPause)
	}

	nudge(c.watchdogWakeUp) // it may have to start the next watch
}

// renewNowLocked renews all leases, which ends those that Redis has lost.
func (c *Client) renewNowLocked() {
	now := c.clock.Now()
	c.watchdog.RenewNow(now)
	c.wakeWatchdogLocked(now)
}

func (c *Client) readServer(ctx context.Context, key string, timeout time.Duration) (core.Server, error) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()

	return lockproto.ReadServer(ctx, c.conn, key, c.channelPrefix()+c.id)
}

// A restartPause is a client's pause for one run of a server.
type restartPause struct {
	runID string
	until core.Instant
}

// pauseAfterRestart delays a script that grants locks if the server has just started, and returns the source to send. A
// caller that finds the script in the cache therefore knows that another has already paused.
func (c *Client) pauseAfterRestart(ctx context.Context, miss transport.CacheMiss) string {
	request := lockproto.Request{Script: miss.Script, Keys: miss.Keys, Args: miss.Args}
	if !c.mayRestart || !c.scripts.MayGrant(request) {
		return miss.Source
	}

	// The query leaves time for the script. On a slow link, it takes the place of the pause.
	now := c.clock.Now()
	timeout := min(miss.Deadline.Sub(now)/3, core.RestartPause)
	server, err := c.readServer(context.WithoutCancel(ctx), miss.Keys[0], timeout)
	hasDeadConnection := breaker.MayBeRestarting(err) && !errors.Is(err, context.DeadlineExceeded)
	if !hasDeadConnection && !server.MayHaveHolders(time.Duration(now)) { // the clock began with the client
		return miss.Source
	}

	c.mu.Lock()
	if server.RunID == "" || server.RunID != c.restartPause.runID {
		c.restartPause = restartPause{runID: server.RunID, until: now.Add(core.RestartPause)}
	}
	until := c.restartPause.until
	c.mu.Unlock()

	// A waiter must close a lost mutex before a hurried caller takes it. Another digest keeps the script missing for others.
	if now < until && c.scripts.HasSighting(request) {
		return miss.Source + "\n"
	}

	// Pause for at most half of the timeout. A request that spent the other half reconnecting times out, and is retried.
	spare := min(miss.Deadline.Sub(miss.Sent), c.clock.DeadlineOf(ctx).Sub(now)) / 2
	_ = c.clock.SleepUntil(c.tasks.Context(), min(until, now.Add(spare), miss.Deadline)) // Close ends the pause
	return miss.Source
}
