package lockkeeper

import (
	"errors"
	"strings"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/lock/core"
	"github.com/lockkeeper/lockkeeper/internal/lock/lockproto"
	"github.com/lockkeeper/lockkeeper/internal/redis/script"
)

// This file implements the listener, the goroutine that subscribes to the client's Pub/Sub channel. Scripts publish
// handoffs there, so that waiters don't have to wait for their next poll. The listener routes each notification to the
// lock's wait queue (wait_queue.go).

// A listener is the state of the client's one subscription.
type listener struct {
	isStarted    bool
	isSubscribed bool
	hasWarned    bool // the missing subscription has been logged
}

// channelPrefix returns the prefix of every client's Pub/Sub channel.
func (c *Client) channelPrefix() string { return c.cfg.Prefix + "wake:" }

// Delays before resubscribing. If the cluster node with the subscription hangs, handoffs on any node can take about a
// second until the client has resubscribed.
const (
	minListenPause     = 100 * time.Millisecond
	maxListenPause     = 2 * time.Second
	refusedListenPause = 30 * time.Second // after Redis rejects the subscription
)

// listen starts the subscription if need be. c.mu must be held.
func (c *Client) listen() {
	if c.listener.isStarted {
		return
	}

	c.listener.isStarted = c.tasks.Start(c.runListener)
	if stop := c.restartWatch.stop; stop != nil { // its connection has had no pings, so it may be dead
		stop()
	}
}

// runListener is the listener: it keeps the subscription up until the client is closed.
func (c *Client) runListener() {
	pause := minListenPause
	for {
		err := script.Listen(c.tasks.Context(), c.conn, c.channelPrefix()+c.id, func() {
			pause = minListenPause
			c.setSubscribed(true, nil)
		}, c.receive)
		if c.tasks.Context().Err() != nil {
			return
		}

		c.setSubscribed(false, err)
		if reply, ok := errors.AsType[*ReplyError](err); ok && !reply.Transient() {
			pause = refusedListenPause
		}

		if c.clock.SleepUntil(c.tasks.Context(), c.clock.Now().Add(pause)) != nil {
			return
		}

		pause = min(2*pause, maxListenPause)
	}
}

// setSubscribed records the subscription's state. On a change, every wait queue polls immediately, because
// notifications may have been missed and Redis needs to know whether it can notify this client.
func (c *Client) setSubscribed(live bool, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()

	was := c.listener.isSubscribed
	c.listener.isSubscribed = live
	if live {
		c.listener.hasWarned = false
	} else if !c.listener.hasWarned {
		c.listener.hasWarned = true
		c.noWaitLog.Warn("Pub/Sub is unavailable; waiters fall back to polling", "channel", c.channelPrefix()+c.id, "error", err)
	}

	if was && !live { // Redis may be restarting
		c.renewNowLocked()
	}

	if c.closed || live == was {
		return
	}

	now := c.clock.Now()
	for _, wq := range c.waitQueues {
		if h := wq.core.Hold(); h != nil {
			h.NoteUnsubscribed() // earlier messages may have been missed
		}

		wq.apply(now, wq.core.Resume())
	}
}

// receive handles a notification: either a handoff to this client, or a new waiter for a lock that it holds.
func (c *Client) receive(text string) {
	message, ok := lockproto.ReadMessage(text)
	key := message.Key
	owner := message.Owner
	grant := message.Grant
	if !ok || !strings.HasPrefix(owner, script.ValueMark+c.id+".") {
		return // for another client, whose locks are not ours to release
	}

	c.mu.Lock()
	defer c.mu.Unlock()

	if message.IsWanted {
		if wq := c.waitQueues[key]; wq != nil {
			wq.core.NoteRemoteWaiter(owner)
		}

		return
	}

	if c.closed {
		return
	}

	now := c.clock.Now()
	wq := c.waitQueues[key]
	sharing := sharingOf(owner)
	if sharing.isSharer {
		wq = c.waitQueues[owner] // a reader or a caller of a semaphore has a queue for each owner
	}

	if wq != nil {
		if action, ours := wq.core.HandleHandoff(now, owner, grant); ours {
			wq.isContended = true // a handoff shows that the lock has had a holder
			wq.apply(now, action)
			if sharing.isSharer && grant.Others { // a writer's release serves only the head of the queue
				c.admitSharersLocked(wq.backgroundCtx, key)
			}

			return
		}
	}

	if c.isReleasing(lockOwner{key, owner}) {
		return // stale notification: the owner is already releasing the lock
	}

	// No call is waiting any more, so release the lock in the background. Calls may have used and lost it before this
	// notification arrived, so treat all of the grant's fencing tokens as used.
	c.undoLocked(c.tasks.Context(), c.lockOfKey(key, sharing), owner, core.Unanswered{}, grant.LastReservedFence)
}
