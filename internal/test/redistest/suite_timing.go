package redistest

import (
	"context"
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper"
)

// TimingSuite uses a fake clock to check when a client's calls return. open creates a client with default timeouts
// that connects through the Target's Bridge, and closes it in t.Cleanup.
func TimingSuite(t *testing.T, open func(t *testing.T, to Target) lockkeeper.Conn) {
	server := Start(t)
	addr := server.Addr()
	overBridge(t, "deadline", func(t *testing.T, bridge *Bridge) {
		conn := open(t, Target{Addr: addr, Bridge: bridge})
		requireEval(t, conn, `return 1`)
		bridge.DropTraffic(addr)
		for range 5 {
			if over := overrun(t, conn, 100*time.Millisecond); over > 50*time.Millisecond {
				t.Errorf("call returned %s after its deadline, want at most 50ms", over)
			}
		}
	})

	overBridge(t, "a subscription lives while its pings are answered", func(t *testing.T, bridge *Bridge) {
		l := listenTo(t, open(t, Target{Addr: addr, Bridge: bridge}), "pinged")
		l.requireReady(t)
		time.Sleep(7 * time.Second)
		if len(l.err) > 0 {
			t.Fatalf("Listen returned %v, want it to keep running", <-l.err)
		}

		bridge.DropTraffic(addr)
		start := time.Now()
		err := waitForError(t, "Listen", l.err)
		if took := time.Since(start); err == nil || errors.Is(err, context.DeadlineExceeded) || errors.Is(err, context.Canceled) || took > 3*pingEvery {
			t.Errorf("Listen returned after %s with %v, want a connection error within 3 ping intervals", took, err)
		}
	})

	overBridge(t, "a slow message is no silence", func(t *testing.T, bridge *Bridge) {
		ctx, cancel := context.WithTimeout(t.Context(), waitTimeout)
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
			t.Errorf("got %v, %v, want [one two], context.Canceled", got, err)
		}
	})
}
