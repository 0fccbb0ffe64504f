package script

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"strconv"
	"strings"
	"time"
)

// ErrClientClosed is in the error of a request whose Redis client the application has closed. Asking again can't help.
var ErrClientClosed = errors.New("close the Lockkeeper client before the Redis client")

// ErrConnTimedOut means that a shared connection timed out, possibly while waiting for the reply to an earlier request.
var ErrConnTimedOut = errors.New("the connection was closed because it stopped responding")

// ContextError makes the error of a Redis client match that of ctx when, and only when, ctx is over.
// A client can notice the deadline a moment before ctx does. It can also fail with the error of
// another context: that of its own limit for a dial, or of another call on the same connection.
// adapter is the name of the package that has called the client.
func ContextError(ctx context.Context, adapter string, err error) error {
	cause := ctx.Err()
	if deadline, ok := ctx.Deadline(); cause == nil && ok && !time.Now().Before(deadline) {
		cause = context.DeadlineExceeded
	}

	switch {
	case cause == nil:
		return fmt.Errorf("%s: %w", adapter, HideContextError(err))
	case errors.Is(err, cause):
		return fmt.Errorf("%s: %w", adapter, err)
	}

	return fmt.Errorf("%s: %w: %w", adapter, cause, err)
}

// HideContextError keeps an error from matching that of a context. It is for a call that has not caused the error.
func HideContextError(err error) error {
	if errors.Is(err, context.DeadlineExceeded) || errors.Is(err, context.Canceled) {
		return &foreignError{err}
	}

	return err
}

// A foreignError is the error of another context than the caller's.
type foreignError struct{ err error }

func (e *foreignError) Error() string { return e.err.Error() }

// As still finds the errors of the network in it.
func (e *foreignError) As(target any) bool { return errors.As(e.err, target) }

// DialError returns the error of connecting if a request has failed with that, and nil otherwise. Such a request
// was never sent, so it is safe to repeat.
func DialError(err error) *net.OpError {
	if err == nil {
		return nil // every request comes here, and errors.As would allocate
	}

	var dial *net.OpError
	if errors.As(err, &dial) && dial.Op == "dial" {
		return dial
	}

	return nil
}

// Closed reports whether a request has failed because its connection was closed. That may have happened long
// before, while the client was idle. Rueidis also closes a connection if another request had no answer in time, and
// returns that error for all requests on it.
func Closed(err error) bool {
	if err == nil {
		return false
	}

	var used *net.OpError
	isReset := errors.As(err, &used) && used.Op != "dial" && !used.Timeout()
	return isReset || errors.Is(err, io.EOF) || errors.Is(err, ErrConnTimedOut) || errors.As(err, new(*foreignError))
}

// firstScan and maxScan are how many keys the server looks at in one request: few at first, for a caller that
// wants few. maxScan takes it a millisecond or two, in which it answers no other client.
const (
	firstScan = 2048
	maxScan   = 8192
)

// ScanKeys yields the keys of one server. ask sends SCAN with a cursor and a COUNT, and returns the reply.
// ScanKeys reports whether the keys of the next server are wanted.
func ScanKeys(adapter string, yield func(string, error) bool, sendScan func(cursor, count string) (any, error)) bool {
	cursor := "0"
	for count := firstScan; ; count = maxScan {
		reply, err := sendScan(cursor, strconv.Itoa(count))
		if err != nil {
			yield("", err)
			return false
		}

		next, keys, ok := parseScanReply(reply)
		if !ok {
			yield("", errors.New(adapter+": SCAN: unexpected reply format"))
			return false
		}

		for _, key := range keys {
			if key, ok := key.(string); ok && !yield(key, nil) {
				return false
			}
		}

		if cursor = next; cursor == "0" {
			return true
		}
	}
}

// parseScanReply splits the reply of SCAN.
func parseScanReply(reply any) (cursor string, keys []any, ok bool) {
	parts, _ := reply.([]any)
	if len(parts) != 2 {
		return "", nil, false
	}

	cursor, ok = parts[0].(string)
	if !ok {
		return "", nil, false
	}

	keys, ok = parts[1].([]any)
	return cursor, keys, ok
}

// RunOrAbandon runs f, which calls a Redis client, but returns the error of ctx if that ends first. Then f
// ends on its own, and the caller must not use what f touches any more.
func RunOrAbandon(ctx context.Context, f func() error) error {
	if ctx.Done() == nil {
		return f()
	}

	if err := ctx.Err(); err != nil {
		return err
	}

	result := make(chan error, 1)
	go func() { result <- Catch(f) }()
	select {
	case err := <-result:
		return err
	case <-ctx.Done():
		return ctx.Err()
	}
}

// InvalidationChannel is the channel on which CLIENT TRACKING reports keys to a connection that speaks RESP2.
const InvalidationChannel = "__redis__:invalidate"

// ErrInvalidatedAll ends a watch by CLIENT TRACKING after FLUSHALL or FLUSHDB.
var ErrInvalidatedAll = errors.New("a Redis database was emptied by FLUSHDB or FLUSHALL")

// TrackingArgs returns the arguments of CLIENT that turn tracking on for all keys with these prefixes. A connection
// that speaks RESP2 passes its own ID, because it gets the reports only as redirected messages. Others pass 0.
func TrackingArgs(prefixes []string, ownID int64) []string {
	args := []string{"TRACKING", "ON", "BCAST"}
	if ownID != 0 {
		args = append(args, "REDIRECT", strconv.FormatInt(ownID, 10))
	}

	for _, prefix := range prefixes {
		args = append(args, "PREFIX", prefix)
	}

	return args
}

// EscapeGlob makes a pattern for SCAN that matches s and nothing else.
func EscapeGlob(s string) string {
	return strings.NewReplacer(`\`, `\\`, `*`, `\*`, `?`, `\?`, `[`, `\[`, `]`, `\]`).Replace(s)
}
