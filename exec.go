package lockkeeper

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/lockkeeper/lockkeeper/internal/lock/core"
	"github.com/lockkeeper/lockkeeper/internal/lock/lockproto"
	"github.com/lockkeeper/lockkeeper/internal/redis/script"
	"github.com/lockkeeper/lockkeeper/internal/redis/transport"
)

// maxExecArgs stays well below the 8000 values that Lua can pass to a function.
const maxExecArgs = 4000

// Exec runs a single-key Redis command only if the lease still holds its lock. The check and the command are atomic,
// so a former holder can't write, no matter how long it was paused:
//
//	reply, err := lease.Exec(ctx, "HSET", "cart:7", "items", "2")
//
// Config.Prefix is not applied to key. The Redis user needs permissions for both the key and the command. A command
// can have up to 4000 arguments.
//
// On Redis Cluster or behind a sharding proxy, key must share the lock's hash tag, such as "{cart:7}:items" for the
// lock "{cart:7}". A multi-lock lease checks all of its locks, so on a cluster, select one with [Lease.Of].
//
// The reply is nil, an int64, a string or a []any of these. It passes through Lua, so integers are exact only up to
// 2^53.
//
// Exec waits for Redis for at most 3 s, and returns sooner if the lease ends. It never sends the command twice. The
// error indicates whether it ran:
//
//   - [ErrLost], [ErrNotHeld], [ErrClosed], [ErrInvalid] or a context error alone: nothing was written.
//   - [*ReplyError]: Redis rejected the command.
//   - [ErrUnavailable]: the command may have run.
func (l *Lease) Exec(ctx context.Context, command, key string, args ...string) (any, error) {
	const op = "write under"
	leases := l.partsOrSelf()
	if err := cmp.Or(checkExec(leases, command, key, args), l.Err()); err != nil {
		return nil, err
	}

	if err := checkContext(ctx); err != nil {
		return nil, unavailable(op, l.lock.name, err)
	}

	if err := l.checkOneServer(ctx, key); errors.Is(err, ErrInvalid) {
		return nil, err
	} else if err != nil {
		return nil, unavailable(op, l.lock.name, err)
	}

	for {
		holds, deadline, err := l.beginWrite()
		if err != nil {
			return nil, err
		}

		c := l.lock.c
		request := lockproto.Exec{Holds: holds, Command: command, Key: key, Args: args, MaxWords: transport.MaxRequestWords}
		raw, err := c.send(ctx, min(deadline, c.requestDeadline(ctx)), request.Encode())
		isAnswered := err == nil || noEffect(err)
		isCurrent := l.endWrite(holds, isAnswered)
		switch {
		case transport.IsCutOff(err) && !noEffect(err): // the caller has to learn that the command may have run
			return nil, &UnavailableError{Op: op, Name: l.lock.name, Err: err}
		case err != nil:
			return nil, unavailable(op, l.lock.name, err)
		}

		reply, err := lockproto.ReadExec(raw, len(holds))
		switch {
		case reply.IsLost && !isCurrent: // RaiseFence has changed a fencing token meanwhile
			continue
		case err != nil:
			return nil, unavailable(op, l.lock.name, err)
		case reply.IsLost:
			return nil, leases[reply.LostIndex].endAsLost()
		case reply.IsRefused:
			return nil, fmt.Errorf("lockkeeper: %s %q under %q: %w", command, key, l.lock.name, commandError(reply.Refusal))
		}

		return reply.Result, nil
	}
}

func checkExec(leases []*Lease, command, key string, args []string) error {
	switch {
	case command == "" || key == "":
		return invalidf("Exec needs a command and a key")
	case len(args) > maxExecArgs:
		return invalidf("Exec with %d arguments: at most %d", len(args), maxExecArgs)
	case core.IsDerived(key) || slices.ContainsFunc(leases, func(l *Lease) bool { return l.lock.key() == key }):
		return invalidf("Exec on %q: this key belongs to a lock", key)
	}

	return nil
}

// checkOneServer returns an error unless a key is certain to be on the server of the lease's locks. A proxy that
// shards would run the script without an error, and write the key on the wrong server.
func (l *Lease) checkOneServer(ctx context.Context, key string) error {
	tagOf := func(key string) string { return cmp.Or(core.HashTag(key), key) }
	leases := l.partsOrSelf()
	other := slices.IndexFunc(leases, func(l *Lease) bool { return tagOf(l.lock.key()) != tagOf(key) })
	if other < 0 {
		return nil
	}

	found, err := l.lock.c.layout.FindSpreadOfAllKeys(ctx)
	// rueidis panics on cross-slot keys, which indicates a cluster.
	if found == script.OnOneServer || (err != nil && !errors.As(err, new(*script.PanicError))) {
		return err
	}

	lock := leases[other].lock
	if len(leases) > 1 {
		return invalidf("Exec on %q: this key may be on another server than the lock %q; use Lease.Of for the one lock whose hash tag the key has", key, lock.name)
	}

	return invalidf("Exec on %q: this key may be on another server than the lock %q; give it the hash tag {%s}", key, lock.name, tagOf(lock.key()))
}

// beginWrite returns the expected owner and fencing token of each lock in the lease, and the request's deadline. It
// disables local handoffs until endWrite records a response: they don't change the lock's value, so Redis would accept
// a delayed write.
func (l *Lease) beginWrite() (holds []lockproto.Hold, deadline core.Instant, err error) {
	c := l.lock.c
	leases := l.partsOrSelf()
	c.mu.Lock()
	defer c.mu.Unlock()

	for _, lease := range leases {
		if lease.err != nil {
			return nil, 0, lease.err
		}
	}

	deadline = core.Never
	for _, lease := range leases {
		h := lease.hold
		h.core.BeginWrite()
		holds = append(holds, h.describeForWriteLocked())
		deadline = min(deadline, h.core.Lease.Until())
	}

	return holds, deadline, nil
}

// endWrite records the end of the request. It reports whether the holds still have the fencing tokens that beginWrite has
// returned.
func (l *Lease) endWrite(holds []lockproto.Hold, isAnswered bool) (isCurrent bool) {
	c := l.lock.c
	c.mu.Lock()
	defer c.mu.Unlock()

	isCurrent = true
	for i, lease := range l.partsOrSelf() {
		if isAnswered {
			lease.hold.core.EndWrite()
		}

		isCurrent = isCurrent && lease.hold.describeForWriteLocked() == holds[i]
	}

	return isCurrent
}

// describeForWriteLocked returns the hold's expected state in Redis. It omits the fencing token if RaiseFence may have
// changed it.
func (h *hold) describeForWriteLocked() lockproto.Hold {
	if h.mayBeRaised {
		return h.describe(anyFence)
	}

	return h.describe(h.core.FirstFence())
}

// A refusedCommandError is the server's error for a caller's own command. Its text leaves out ReplyError.Advice, which is
// about the commands of locks.
type refusedCommandError struct{ reply *ReplyError }

func commandError(line string) error { return refusedCommandError{NewReplyError(line)} }

func (e refusedCommandError) Error() string { return script.TrimScriptPrefix(e.reply.Message) }
func (e refusedCommandError) Unwrap() error { return e.reply }
