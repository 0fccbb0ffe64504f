package script

import (
	"context"
	"slices"
	"strings"
	"time"
)

// A Switchover detects that an address has moved to another server while pooled connections still lead to the old one,
// which is now a replica. Finding those connections one refusal at a time would take longer than a lease lasts.
//
// The pool is the application's, so it is left alone unless new connections are known to be better.
type Switchover struct {
	reachesPrimary func(context.Context) bool
	retire         func(context.Context)

	finder Finder // runs lookUp, one call at a time

	pause       time.Duration // after the last call of retire
	pausedUntil time.Time
}

const (
	// switchoverInterval limits the cost of a server that stays a replica to two new connections per second.
	switchoverInterval = 500 * time.Millisecond

	// switchoverTimeout limits a check, and how long a refused request waits for it.
	switchoverTimeout = 2 * time.Second

	// If refusals continue, retiring connections hasn't helped: the address may alternate between servers, or a proxy may
	// refuse writes itself. The pause between attempts then doubles up to maxRetirePause. It is reset if no attempt
	// follows it within retirePauseReset.
	maxRetirePause   = 30 * time.Second
	retirePauseReset = 3 * time.Second
)

// NewSwitchover returns a Switchover for one pool. reachesPrimary must open a connection outside the pool, and call
// IsPrimary. retire must keep the pool from reusing its old connections. Their calls never overlap.
func NewSwitchover(reachesPrimary func(context.Context) bool, retire func(context.Context)) *Switchover {
	s := &Switchover{reachesPrimary: reachesPrimary, retire: retire}
	s.finder = Finder{Lookup: s.lookUp, MaxLookups: 1, interval: switchoverInterval}
	return s
}

// Check looks for a switchover if err is a reply from a server that isn't the primary. It waits for the outcome, so that
// a retry gets a new connection. s may be nil.
func (s *Switchover) Check(ctx context.Context, err error) {
	if s == nil || err == nil || !IsNoPrimary(ErrorText(err)) {
		return
	}

	ctx, cancel := context.WithTimeout(ctx, switchoverTimeout)
	defer cancel()

	_ = s.finder.Find(ctx) // the caller reports err
}

func (s *Switchover) lookUp() {
	ctx, cancel := context.WithTimeout(context.Background(), switchoverTimeout)
	defer cancel()

	now := time.Now()
	if now.Before(s.pausedUntil) || !s.reachesPrimary(ctx) {
		return
	}

	s.pause = min(2*s.pause, maxRetirePause)
	if now.Sub(s.pausedUntil) > retirePauseReset {
		s.pause = switchoverInterval
	}

	s.pausedUntil = now.Add(s.pause)
	s.retire(ctx)
}

// IsPrimary reports whether the connection that do sends commands on is known to lead to a primary.
//
// Since Redis 7, a replica refuses a script that has a shebang without the no-writes flag. That test needs no key or
// further permission, and a proxy can't answer it itself. Older servers are asked for their role.
func IsPrimary(do func(name string, args ...string) (any, error)) bool {
	_, err := do("EVAL", "#!lua flags=allow-oom\n"+PingSource, "0")
	if line := ErrorText(err); line == "" || IsNoPrimary(line) {
		return err == nil
	}

	if reply, err := do("HELLO"); err == nil { // needs no permission, but Redis 6.2
		return slices.Contains(Texts(reply), "master")
	}

	reply, _ := do("INFO", "replication") // the documented ACL rules don't allow ROLE
	info, _ := reply.(string)
	return strings.Contains(info, "role:master")
}
