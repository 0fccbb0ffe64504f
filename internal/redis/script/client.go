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

// ErrClientClosed means that the application has closed the Redis client. Retrying doesn't help.
var ErrClientClosed = errors.New("close the Lockkeeper client before the Redis client")

// ErrConnTimedOut means that a shared connection timed out, possibly while waiting for the reply to an earlier request.
var ErrConnTimedOut = errors.New("the connection was closed because it stopped responding")

// ErrHiddenServers means that an adapter can't address individual servers, although requests with a key reach them.
var ErrHiddenServers = errors.New("the client hides its servers")

// ContextError wraps a Redis client's error so that it matches ctx's error if and only if ctx is done or past its
// deadline. A client can time out just before ctx does. It can also return another context's error, from its own dial
// timeout or from another call on the same connection. adapter is the package name that prefixes the message.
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

// HideContextError prevents err from matching the context errors. Use it when the caller's context didn't cause err.
func HideContextError(err error) error {
	if errors.Is(err, context.DeadlineExceeded) || errors.Is(err, context.Canceled) {
		return &foreignError{err}
	}

	return err
}

// A foreignError wraps an error from a context other than the caller's.
type foreignError struct{ err error }

func (e *foreignError) Error() string { return e.err.Error() }

// As keeps wrapped network errors accessible.
func (e *foreignError) As(target any) bool { return errors.As(e.err, target) }

// DialError returns the dial error in err's chain, or nil. A request that failed to dial was never sent, so it is safe
// to retry.
func DialError(err error) *net.OpError {
	if dial, ok := errors.AsType[*net.OpError](err); ok && dial.Op == "dial" {
		return dial
	}

	return nil
}

// Closed reports whether a request failed because its connection was closed, possibly much earlier, while the client
// was idle. Rueidis also closes a connection when one request times out, and returns that error for all requests on it.
func Closed(err error) bool {
	used, isOpError := errors.AsType[*net.OpError](err)
	_, isForeign := errors.AsType[*foreignError](err)
	isReset := isOpError && used.Op != "dial" && !used.Timeout()
	return isReset || errors.Is(err, io.EOF) || errors.Is(err, ErrConnTimedOut) || isForeign
}

// firstScan and maxScan are the COUNT arguments of SCAN. The first page is small, for callers that need few keys. A
// page of maxScan keys blocks the server for a millisecond or two.
const (
	firstScan = 2048
	maxScan   = 8192
)

// ScanKeys yields the keys of one server, and reports whether to continue with the next server. sendScan sends SCAN
// with the given cursor and COUNT.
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

// parseScanReply splits a SCAN reply into its cursor and keys.
func parseScanReply(reply any) (cursor string, keys []any, ok bool) {
	parts, _ := reply.([]any)
	if len(parts) != 2 {
		return "", nil, false
	}

	cursor, hasCursor := parts[0].(string)
	keys, hasKeys := parts[1].([]any)
	return cursor, keys, hasCursor && hasKeys
}

// RunOrAbandon runs f, which calls a Redis client. If ctx is done first, it returns ctx's error and leaves f running in
// the background. The caller must then stop using any data that f accesses.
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

// linger is how long StartSubscription waits for a Redis client to end a subscription.
const linger = 100 * time.Millisecond

// StartSubscription calls run in a goroutine, for a Redis client that can ignore its context. stop cancels the context of
// run, and waits briefly for it to return.
func StartSubscription(ctx context.Context, run func(context.Context)) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	ended := make(chan struct{})
	go func() {
		defer close(ended)

		run(ctx)
	}()

	return func() {
		cancel()
		select {
		case <-ended:
		case <-time.After(linger):
		}
	}
}

// FirstKey returns the key by which a request is routed, or "" if it has none.
func FirstKey(keys []string) string {
	if len(keys) == 0 {
		return ""
	}

	return keys[0]
}

// InvalidationChannel is the channel on which RESP2 connections receive CLIENT TRACKING invalidations.
const InvalidationChannel = "__redis__:invalidate"

// ErrInvalidatedAll terminates a CLIENT TRACKING watch after FLUSHALL or FLUSHDB.
var ErrInvalidatedAll = errors.New("a Redis database was emptied by FLUSHDB or FLUSHALL")

// TrackingArgs returns the CLIENT arguments that enable tracking for the given key prefixes. A RESP2 connection passes
// its own ID, because it can receive invalidations only through REDIRECT. Other connections pass 0.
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

// EscapeGlob returns a SCAN pattern that matches s literally.
func EscapeGlob(s string) string {
	return strings.NewReplacer(`\`, `\\`, `*`, `\*`, `?`, `\?`, `[`, `\[`, `]`, `\]`).Replace(s)
}
