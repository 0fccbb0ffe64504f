package lockkeeper

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/core"
	"github.com/lockkeeper/lockkeeper/internal/script"
)

// Errors to compare with [errors.Is]. Some come with details in a type of their own. If a context
// caused the error, it also matches context.Canceled or context.DeadlineExceeded.
var (
	// ErrHeld is returned when the lock has another holder: by Try at once, by Acquire
	// when the wait has ended. The error is a *HeldError.
	ErrHeld = errors.New("lockkeeper: held by another")

	// ErrQueueFull is returned by Acquire when the waiting line is full, see Config.MaxQueue. The error
	// is a *HeldError and matches ErrHeld as well.
	ErrQueueFull = errors.New("lockkeeper: the waiting line is full")

	// ErrLost is returned, and is the cause of the work's context, when a lease
	// ended before it was released. The error is a *LostError.
	ErrLost = errors.New("lockkeeper: lease lost")

	// ErrNotHeld is returned for a lease that was released, and by Break for a lock that
	// is free.
	ErrNotHeld = errors.New("lockkeeper: not held")

	// ErrUnavailable is returned when Redis gave no usable answer: it can't be
	// reached, or refuses to work. The error is an *UnavailableError.
	ErrUnavailable = errors.New("lockkeeper: Redis gave no usable answer")

	// ErrInvalid is returned for invalid input, before anything is sent.
	ErrInvalid = errors.New("lockkeeper: invalid")

	// ErrClosed is returned by every call after Client.Close, and is the cause of contexts that Close
	// has ended.
	ErrClosed = errors.New("lockkeeper: client is closed")
)

// A HeldError names the holder of a lock. It matches [ErrHeld], and the context's error if that ended the wait.
type HeldError struct {
	Name   string
	Holder Holder
	Left   time.Duration // until the holder's TTL ends unless it renews; negative: no TTL
	Err    error         // why the wait ended; nil if the call did not wait
	Paused bool          // the lock is free, but the server grants none for the time Left: see Config.FailoverPause
	Own    bool          // the caller's own context holds the lock: see Reentrant

	mend string // what the caller should change if Own is set
}

func (e *HeldError) Error() string {
	var b strings.Builder
	if e.Paused {
		fmt.Fprintf(&b, "lockkeeper: %q is free, but no lock is granted for %s, since the server was promoted, restarted or emptied", e.Name, e.Left)
	} else {
		fmt.Fprintf(&b, "lockkeeper: %q is held by %s", e.Name, e.Holder)
	}
	switch {
	case e.Paused:
	case e.Left < 0:
		b.WriteString(", without a TTL")
	case e.Left > 0:
		fmt.Fprintf(&b, ", %s left unless renewed", e.Left)
	}
	if e.Err != nil {
		fmt.Fprintf(&b, " (%s)", e.Err)
	}
	if e.Own {
		b.WriteString("; the caller's own context holds this lock" + e.mend)
	}
	return b.String()
}

// Is matches ErrHeld.
func (e *HeldError) Is(target error) bool { return target == ErrHeld }

// Unwrap returns why the wait ended.
func (e *HeldError) Unwrap() error { return e.Err }

// A LostError says why a lease ended. It matches [ErrLost], and the last error of
// a renewal when there was one.
type LostError struct {
	Name   string
	Fence  Fence
	Reason string // in words
	Err    error  // the last renewal's error, or nil
}

func (e *LostError) Error() string {
	s := fmt.Sprintf("lockkeeper: lease on %q (fence %s) lost: %s", e.Name, e.Fence, e.Reason)
	if !e.Fence.Valid() {
		s = fmt.Sprintf("lockkeeper: lease on %q lost: %s", e.Name, e.Reason)
	}
	if e.Err != nil {
		s += ": " + e.Err.Error()
	}
	return s
}

// Is matches ErrLost.
func (e *LostError) Is(target error) bool { return target == ErrLost }

// Unwrap returns the last renewal's error.
func (e *LostError) Unwrap() error { return e.Err }

// An UnavailableError names the operation for which Redis gave no usable answer. It matches [ErrUnavailable]
// and the error that it wraps: a *ReplyError, an error of the network, or the context's.
type UnavailableError struct {
	Op   string // what was tried, such as "acquire"
	Name string
	Err  error
}

func (e *UnavailableError) Error() string {
	return fmt.Sprintf("lockkeeper: %s %q: no usable answer from Redis: %s", e.Op, e.Name, e.Err)
}

// Is matches ErrUnavailable.
func (e *UnavailableError) Is(target error) bool { return target == ErrUnavailable }

// Unwrap returns the cause.
func (e *UnavailableError) Unwrap() error { return e.Err }

// invalidf returns an error that matches ErrInvalid.
func invalidf(format string, args ...any) error {
	return fmt.Errorf("%w: "+format, append([]any{ErrInvalid}, args...)...)
}

// Line returns the server's message, unchanged.
func (e *ReplyError) Line() string { return e.Message }

// advice has the remedies for errors of the server, by code.
var advice = map[string]string{
	"LOADING":     "the server is reading its data; it will answer when that is done",
	"BUSY":        "a script blocks the server; find it with SLOWLOG, end it with SCRIPT KILL",
	"READONLY":    "this is a replica: connect to the primary, or let Sentinel or Cluster find it",
	"REDIRECT":    "this is a replica: connect to the primary",
	"MASTERDOWN":  "this is a replica that has lost its primary: connect to the primary",
	"NOREPLICAS":  "min-replicas-to-write is not met: bring replicas back",
	"MISCONF":     "the server can't save to its disk and stops writes: see its log",
	"OOM":         "maxmemory is reached: raise it or free memory; keep locks on a server with noeviction",
	"CLUSTERDOWN": "a part of the cluster is down: see CLUSTER INFO",
	"TRYAGAIN":    "the slot is being moved; it will answer when that is done",
	"MOVED":       "this is one node of a cluster: use a cluster client",
	"ASK":         "this is one node of a cluster: use a cluster client",
	"NOAUTH":      "the server wants a password: set it in the client's options or the URL",
	"WRONGPASS":   "user name or password is wrong, or the user is off",
	"NOPERM":      "the ACL user lacks a right: docs/PROTOCOL.md lists the commands, keys and channels",
	"DENIED":      "protected mode: set a password, or bind the server to an address on purpose",
	"CROSSSLOT":   "keys of one name in two cluster slots: this is a bug in Lockkeeper",
	"WRONGTYPE":   "another program uses a key of this name: choose another name or prefix",
	"NOSCRIPT":    "scripts are flushed faster than they are loaded",
}

// Advice returns the remedy for the error, or "" if none is known.
func (e *ReplyError) Advice() string {
	switch {
	case e.Message == script.Replaced:
		return ""
	case e.Code != "ERR":
	case strings.Contains(e.Message, "user executing the script can't"), strings.Contains(e.Message, "ACL failure in script"):
		return advice["NOPERM"] // the texts for a command in a script, up to Redis 7.0 and from 7.2 on
	case strings.Contains(e.Message, "unauthenticated"):
		return advice["NOAUTH"] // the text for a request with more than ten words
	case strings.Contains(e.Message, "unknown command") && strings.Contains(strings.ToLower(e.Message), "evalsha"):
		return "a Sentinel runs no scripts: use a client for Sentinel, such as redis.NewFailoverClient; other servers must allow EVALSHA"
	}
	return advice[e.Code]
}

// Transient reports whether the same request may succeed later without any change by an
// operator: the server is loading, busy, full, or not the primary now.
func (e *ReplyError) Transient() bool {
	return core.Classify(e.Code, e.Message) == core.Transient
}

// A Fence is the number of one hold. For one name it grows from hold to hold, as long as the server
// keeps its memory or its clock does not go back. docs/GUARANTEES.md covers the other cases. The zero
// value is no fence, and is refused wherever one is needed.
type Fence uint64

// Valid reports whether f is a fence at all.
func (f Fence) Valid() bool { return f != 0 }

// String returns the decimal digits.
func (f Fence) String() string { return strconv.FormatUint(uint64(f), 10) }

func unexpected(reply any) error {
	return fmt.Errorf("unexpected reply %v (%T)", reply, reply)
}

// ended returns why a context ended: its error, and the cause if that is another one.
func ended(ctx context.Context) error {
	err, cause := ctx.Err(), context.Cause(ctx)
	if err == nil && cause != nil { // it ended in between
		err = ctx.Err()
	}
	if err == nil || errors.Is(cause, err) {
		return cause
	}
	return fmt.Errorf("%w: %w", err, cause)
}

// A notStartedError means that a context had ended before anything was sent. It says nothing about Redis.
type notStartedError struct{ err error }

func (e *notStartedError) Error() string { return e.err.Error() + ", before anything was sent" }
func (e *notStartedError) Unwrap() error { return e.err }

// notStarted returns an error if the context has ended, so that nothing needs to be sent.
func notStarted(ctx context.Context) error {
	if err := ended(ctx); err != nil {
		return &notStartedError{err}
	}
	return nil
}

// unavailable adds the operation and the name to an error. It returns nil for nil.
func unavailable(op, name string, err error) error {
	var unsent *notStartedError
	switch {
	case err == nil, errors.Is(err, ErrClosed):
		return err
	case errors.As(err, &unsent):
		return fmt.Errorf("lockkeeper: %s %q: %w", op, name, err)
	}
	return &UnavailableError{Op: op, Name: name, Err: err}
}

// noEffect reports whether err proves that the script wrote nothing.
func noEffect(err error) bool {
	var reply *ReplyError
	return errors.As(err, &reply) && core.NoEffect(reply.Code, reply.Message)
}
