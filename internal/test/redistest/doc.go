// Package redistest provides real Redis servers, a minimal client and a fault-injecting proxy for tests. [Suite] uses
// them to check that a client meets the lockkeeper.Conn contract on an unreliable network. A [Bridge] connects
// clients in a testing/synctest bubble to a real server.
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
//		proxy.DropTraffic()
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

// waitTimeout limits every wait in this package. It is generous even for a heavily loaded host.
const waitTimeout = 60 * time.Second

// WaitFor polls cond with backoff until it is true, and stops the test after a minute. what describes the condition
// in the failure message. Call it only from the test's goroutine.
func WaitFor(tb testing.TB, what string, cond func() bool) {
	tb.Helper()
	for start := time.Now(); !cond(); {
		waited := time.Since(start)
		if waited > waitTimeout {
			tb.Fatalf("redistest: timed out waiting until %s (after %s)", what, waitTimeout)
		}

		time.Sleep(time.Millisecond + min(waited/20, 20*time.Millisecond))
	}
}
