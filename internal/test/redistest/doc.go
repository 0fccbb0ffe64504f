// Package redistest gives tests a Redis of their own: a real server, a small
// client for it, and a network between the two that can be broken. [Suite] checks
// with these that a client does on a bad network what lockkeeper.Conn promises.
// A [Bridge] lets a client on the clock of testing/synctest use a real server.
//
// It is for the tests of this repository only, and uses nothing but the standard
// library, so that the tests of the root package need no client library.
//
//	func TestSomething(t *testing.T) {
//		server := redistest.Start(t)
//		proxy := redistest.NewProxy(t, server.Addr())
//		conn := redistest.NewConn(proxy.Addr())
//		defer conn.Close()
//
//		proxy.Swallow()
//		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
//		defer cancel()
//		_, err := conn.Do(ctx, "PING") // ends with the context, not before
//		server.Do(t, "DEBUG", "SLEEP", "1")
//	}
package redistest

import (
	"testing"
	"time"
)

// patience bounds everything here that waits for a server or a condition. It is
// far above what any of it takes on a loaded machine.
const patience = 60 * time.Second

// WaitFor waits until cond holds, and ends the test when it does not within a
// minute. It asks again after a millisecond, and less often the longer it waits; what
// names the condition in the failure. Call it from the test's own goroutine.
func WaitFor(tb testing.TB, what string, cond func() bool) {
	tb.Helper()
	for start := time.Now(); !cond(); {
		waited := time.Since(start)
		if waited > patience {
			tb.Fatalf("redistest: %s: not after %s", what, patience)
		}

		time.Sleep(time.Millisecond + min(waited/20, 20*time.Millisecond))
	}
}
