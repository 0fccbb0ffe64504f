package redistest

import (
	"context"
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper"
)

// TimingSuite checks, on the clock of a bubble, when the calls of a client end. open makes a client
// with the default timeouts that connects through the Target's Bridge, and closes it in t.Cleanup.
func TimingSuite(t *testing.T, open func(t *testing.T, to Target) lockkeeper.Conn) {
	server := Start(t)
	addr := server.Addr()
	overBridge(t, "deadline", func(t *testing.T, bridge *Bridge) {
		conn := open(t, Target{Addr: addr, Bridge: bridge})
		mustEval(t, conn, `return 1`)
		bridge.DropTraffic(addr)
		for range 5 {
			if over := overrun(t, conn, 100*time.Millisecond); over > 50*time.Millisecond {
				t.Errorf("a call came back %s after its deadline", over)
			}
		}
	})
	overBridge(t, "a subscription lives while its pings are answered", func(t *testing.T, bridge *Bridge) {
		l := listenTo(t, open(t, Target{Addr: addr, Bridge: bridge}), "pinged")
		l.mustBeReady(t)
		time.Sleep(7 * time.Second)
		if len(l.err) > 0 {
			t.Fatalf("Listen has ended with %v", <-l.err)
		}

		bridge.DropTraffic(addr)
		start := time.Now()
		err := awaitError(t, "Listen", l.err)
		if took := time.Since(start); err == nil || errors.Is(err, context.DeadlineExceeded) || errors.Is(err, context.Canceled) || took > 3*pingEvery {
			t.Errorf("after %s of silence, Listen ended with %v", took, err)
		}
	})
	overBridge(t, "a slow message is no silence", func(t *testing.T, bridge *Bridge) {
		ctx, cancel := context.WithTimeout(t.Context(), patience)
		defer cancel()

		var got []string
		publishSoon := func(m string) { time.AfterFunc(time.Second, func() { server.Try("PUBLISH", "slow", m) }) }
		err := open(t, Target{Addr: addr, Bridge: bridge}).Listen(ctx, "slow", func() {
			publishSoon("one")
		}, func(m string) {
			if got = append(got, m); m == "two" {
				cancel()
				return
			}

			time.Sleep(7 * time.Second)
			publishSoon("two")
		})
		if !errors.Is(err, context.Canceled) || !slices.Equal(got, []string{"one", "two"}) {
			t.Errorf("got %v, %v", got, err)
		}
	})
}
