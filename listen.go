package lockkeeper

import (
	"errors"
	"strings"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/core"
	"github.com/lockkeeper/lockkeeper/internal/script"
)

// Pauses before a broken subscription is made again.
const (
	listenFirst   = 100 * time.Millisecond
	listenMost    = 2 * time.Second
	listenRefused = 30 * time.Second // after a refusal by the server
)

// listen starts the subscription if need be. c.mu must be held.
func (c *Client) listen() {
	if !c.listener.isStarted {
		c.listener.isStarted = c.tasks.start(c.runListener)
	}
}

// runListener is the listener: it keeps the subscription up until the client is closed.
func (c *Client) runListener() {
	pause := listenFirst
	for {
		err := script.Listen(c.tasks.ctx, c.transport.conn, c.wakePrefix()+c.id, func() {
			pause = listenFirst
			c.setLive(true, nil)
		}, c.receive)
		if c.tasks.ctx.Err() != nil {
			return
		}
		c.setLive(false, err)
		var refused *ReplyError
		if errors.As(err, &refused) && script.Classify(refused.Code, refused.Message) == script.Refused {
			pause = listenRefused
		}
		if c.clock.sleep(c.tasks.ctx, c.clock.now().Add(pause)) != nil {
			return
		}
		pause = min(2*pause, listenMost)
	}
}

// setLive records whether the subscription works. When that changes, every line asks at once: messages
// may have been missed, and the server has to know whether it can reach this client.
func (c *Client) setLive(live bool, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	was := c.listener.isLive
	c.listener.isLive = live
	if live {
		c.listener.hasWarned = false
	} else if !c.listener.hasWarned {
		c.listener.hasWarned = true
		c.cfg.Logger.Warn("no subscription for messages; waiters poll until there is one", "channel", c.wakePrefix()+c.id, "error", err)
	}
	if c.closed || live == was {
		return
	}
	now := c.clock.now()
	for _, ln := range c.lines {
		if h := ln.core.Hold(); h != nil {
			h.NoteUnsubscribed() // earlier messages may have been missed
		}
		ln.apply(now, ln.core.Resume())
	}
}

// receive handles a message of a script: the lock was handed to this client (g), or another process
// waits for a lock that it holds (w).
//
//	g:lk1:OWNER:FENCE:SINCE:OTHERS:KEY
//	w:lk1:OWNER:KEY
//
// If the scripts of sharers have served a sharer, OTHERS is "s" and its slot, with "+" if they have not served all that fit.
func (c *Client) receive(message string) {
	kind, rest, _ := strings.Cut(message, ":")
	owner, rest, ok := cutOwner(rest)
	if !ok || !strings.HasPrefix(owner, script.ValueMark+c.id+".") {
		return // for another client, whose locks are not ours to release
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if kind == "w" {
		if ln := c.lines[rest]; ln != nil {
			ln.core.Wanted(owner)
		}
		return
	}
	part := strings.SplitN(rest, ":", 4)
	if kind != "g" || len(part) != 4 || c.closed {
		return
	}
	fence, key := number(part[0]), part[3]
	if fence <= 0 {
		return
	}
	now := c.clock.now()
	grant := core.Grant{
		Fence: uint64(fence), Last: uint64(fence) + blockOfFences - 1,
		Server: number(part[1]), Others: part[2] != "0", IsSubscribed: true,
	}
	ln, sharing := c.lines[key], sharingOf(owner)
	if sharing.isSharer {
		ln = c.lines[owner]
	}
	if slot, ok := strings.CutPrefix(part[2], "s"); ok {
		slot, grant.Others = strings.CutSuffix(slot, "+")
		grant.Slot, grant.Last = int(number(slot)), 0
	}
	if ln != nil {
		if move, ours := ln.core.Granted(now, owner, grant); ours {
			ln.isContended = true
			ln.apply(now, move)
			if sharing.isSharer && grant.Others { // a writer's release serves only the first of the line
				c.serveLineLocked(ln.background, key)
			}
			return
		}
	}
	if c.isReleasing(lockOwner{key, owner}) {
		return // late
	}
	// No call waits for the lock any more. One may even have had it for several turns, and lost it,
	// before this message came.
	c.undoLocked(c.tasks.ctx, c.lockOfKey(key, sharing), owner, core.Loose{}, grant.Last)
}

// blockOfFences is how many fences a hand-off reserves, see give in lua/handoff.lua.
const blockOfFences = 1 << 16

// cutOwner splits off the owner, with the mark before it.
func cutOwner(s string) (owner, rest string, ok bool) {
	after, ok := strings.CutPrefix(s, script.ValueMark)
	i := strings.IndexByte(after, ':')
	if !ok || i < 0 {
		return "", "", false
	}
	i += len(script.ValueMark) + 1
	return s[:i], s[i:], true
}
