package main

import (
	"bufio"
	"context"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
	"github.com/lockkeeper/lockkeeper/lab/rig"
)

// TestMain makes the program of the tests a worker if workerEnv is set, as main does.
func TestMain(m *testing.M) {
	if os.Getenv(workerEnv) != "" {
		runWorker()
		return
	}
	// Under the race detector, each worker would otherwise sleep for a second before it exits.
	os.Setenv("GORACE", os.Getenv("GORACE")+" atexit_sleep_ms=0")
	os.Exit(m.Run())
}

// tinySettings are as short as possible: the test needs only to see that everything runs.
func tinySettings() settings {
	return settings{
		reps: 1, free: 50 * time.Millisecond, throughput: 50 * time.Millisecond,
		settle: 20 * time.Millisecond, oneProcess: 50 * time.Millisecond, processes: 100 * time.Millisecond,
		waiting: 100 * time.Millisecond, waiters: []int{3},
		leases: 100, holdTTL: 2 * time.Second, hold: time.Second,
		pairTTL: time.Second, crashes: 1, crashesOf: 1, atOnce: 1, otherKeys: 10, patience: 1500 * time.Millisecond, pauses: 1,
		stall: 30 * time.Millisecond, stuckAfter: 500 * time.Millisecond,
		slotsSettle: 20 * time.Millisecond, slotsBusy: 200 * time.Millisecond, rounds: 2,
		outages: []outage{{try: true}, {deadline: time.Second, roundTrip: time.Millisecond, restarts: true}}, capacity: 20 * time.Millisecond,
		healthy: 200 * time.Millisecond, silence: 100 * time.Millisecond, downtime: 10 * time.Millisecond, recoverWithin: 300 * time.Millisecond,
	}
}

// TestProgram runs every scenario, but too briefly for meaningful figures.
func TestProgram(t *testing.T) {
	if testing.Short() {
		t.Skip("starts some hundred processes")
	}
	if !rig.Supported {
		t.Skipf("optional: %v", errUnsupported)
	}
	redistest.Program(t) // skips or fails the test if there is no redis-server
	oneOfEach := []string{"raw-goredis", "raw-rueidis", "redsync-rueidis", "redislock-tuned", "rueidislock", "lockkeeper-rueidis", "lockkeeper-goredis"}
	for _, part := range []struct {
		run     string
		systems []string
		unix    bool
	}{
		{"S1,S3,S8", nil, false},
		{"S1try,S2-64,S4,S4w", oneOfEach, false},
		{"S5,S6,S7", []string{"redsync", "rueidislock-tuned", "lockkeeper-rueidis"}, false},
		{"S9,S10,S11-2,S11w", nil, false},
		{"S12", nil, false},
		{"S13-16,S14", nil, false},
		{"S2-512", nil, false},
		{"S2-4", oneOfEach, true},
	} {
		t.Run(part.run, func(t *testing.T) {
			t.Parallel() // S5, S6 and S7 mostly wait
			b := &bench{clock: newClock(), unix: part.unix, progress: t.Output()}
			r, err := measureAll(t.Context(), b, options{scenarios: list(part.run), systems: part.systems, settings: tinySettings()})
			require.NoError(t, err)
			for _, tab := range r.Tables {
				checkTable(t, tab)
			}
			var text strings.Builder
			assert.NoError(t, r.markdown(&text))
			assert.NoError(t, r.asJSON(&strings.Builder{}))
			if t.Failed() {
				t.Log(text.String())
			}
		})
	}
}

// checkTable checks that every system has a figure, or a note that explains why it has none.
func checkTable(t *testing.T, tab *table) {
	for _, r := range tab.Rows {
		for _, s := range r.Samples {
			if s.Error != "" {
				t.Errorf("%s %s: %s", tab.Name, r.System, s.Error)
			}
			if _, ok := s.Values[tab.Main]; !ok && len(s.Notes) == 0 {
				t.Errorf("%s %s: nothing was measured", tab.Name, r.System)
			}
		}
		if r.Violations > 0 {
			t.Errorf("%s %s: %d violations", tab.Name, r.System, r.Violations)
		}
	}
}

// free is a lock that every caller gets at once.
type free struct{}

func (free) lock(context.Context) error   { return nil }
func (free) try(context.Context) error    { return nil }
func (free) unlock(context.Context) error { return nil }

func TestViolationsAreSeen(t *testing.T) {
	// The race detector does not watch memory that is mapped from a file.
	path := filepath.Join(t.TempDir(), "guard")
	protected, err := mapGuard(path)
	if err != nil {
		t.Skipf("optional: %v", err)
	}
	protected.enter(9, 9) // this holder stays inside
	c := newClock()
	var all []*contender
	for i := range int64(8) {
		all = append(all, &contender{clock: c, guard: protected, mutex: free{}, who: i + 1, group: i + 1})
	}
	redistest.WaitFor(t, "entries without a lock are seen", func() bool {
		now := c.now()
		r, err := contend(t.Context(), c, window{now, now, now + int64(100*time.Millisecond)}, all)
		require.NoError(t, err)
		return r.Violations > 0 // unless the window has passed before the first entry
	})
	same, err := mapGuard(path)
	if err != nil || same.count != protected.count || same.count == 0 {
		t.Errorf("another map of the file has the count %d, not %d (%v)", same.count, protected.count, err)
	}
}

func TestHolderBeyondTheSlotsIsSeen(t *testing.T) {
	for others, want := range []int64{0, 0, 1} {
		con := &contender{guard: &guard{}, slots: 2}
		con.guard.holders.Store(int64(others))
		con.hold(0, true)
		if con.result.Violations != want || con.guard.holders.Load() != int64(others) {
			t.Errorf("beside %d holders of 2 slots: %d violations, and %d holders afterwards", others, con.result.Violations, con.guard.holders.Load())
		}
	}
}

// TestLockKinds checks that each system has the kinds that it claims, and that the scenarios get what they ask for.
func TestLockKinds(t *testing.T) {
	server := redistest.Start(t)
	for _, sys := range systems() {
		s, err := sys.open(server.Addr(), time.Hour)
		require.NoError(t, err)
		defer s.close()
		try := func(kind lockKind, name string, want error) {
			t.Helper()
			if err := kind.newLock(s, sys.name+name).try(t.Context()); err != want {
				t.Errorf("%s: a try of %+v returned %v, want %v", sys.name+name, kind, err, want)
			}
		}
		if sys.hasSemaphore {
			for _, want := range []error{nil, nil, errHeld} {
				try(lockKind{Slots: 2}, ":slots", want)
			}
		}
		if sys.hasMulti {
			try(lockKind{Names: 2}, ":names", nil)
			try(lockKind{}, ":names:0", errHeld)
			try(lockKind{}, ":names:1", errHeld)
			try(lockKind{}, ":names:2", nil)
		}
	}
}

func TestGuard(t *testing.T) {
	g := &guard{}
	e := g.enter(1, 1)
	assert.True(t, e.alone)
	assert.False(t, e.handoff)
	if e := g.enter(2, 2); e.alone || !e.handoff {
		t.Errorf("a second holder at the same time found %+v", e)
	}
	if !g.leave(1, 7) || g.leave(2, 8) {
		t.Error("leave must succeed for the first holder only")
	}
	if e := g.enter(3, 2); !e.alone || e.handoff || e.left != 8 {
		t.Errorf("the next holder of the same group found %+v", e)
	}
	assert.Equal(t, g.count, 3)
}

// TestWireCommands checks that no system sends the same commands that its scripts call. The
// server counts both alike, so only the command's name tells them apart.
func TestWireCommands(t *testing.T) {
	for _, sys := range systems() {
		t.Run(sys.name, func(t *testing.T) {
			t.Parallel()
			server := redistest.Start(t)
			commands := monitor(t, server.Addr())
			useContended(t, sys, server.Addr())
			useRenewed(t, sys, server.Addr())
			server.Do(t, "ECHO", "the end")
			seen := map[string]bool{}
			for command := range commands {
				if command == "sent echo" {
					break
				}
				seen[command] = true
			}
			for command := range seen {
				where, name, _ := strings.Cut(command, " ")
				if name == "info" || name == "pubsub" {
					continue // sent and called: INFO is seldom sent, and subscriberChecks counts PUBSUB
				}
				if sent := where == "sent"; sent != sys.onTheWire(name) {
					t.Errorf("%s is %s, but counts as the other", name, where)
				}
			}
			if !seen["sent evalsha"] {
				t.Errorf("no script among %v", seen)
			}
		})
	}
}

// useContended lets two clients of a system compete for a lock. Errors of other libraries, which have
// timeouts of their own, are only logged: the test needs just the commands that they send.
func useContended(t *testing.T, sys system, addr string) {
	complain := t.Errorf
	if sys.kind != ours {
		complain = t.Logf
	}
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	var mutexes []mutex
	for range 2 {
		s, err := sys.open(addr, time.Hour)
		require.NoError(t, err)
		defer s.close()
		mutexes = append(mutexes, s.mutex("wire"))
	}
	require.NoError(t, lockFree(ctx, mutexes[0]))
	if err := mutexes[1].try(ctx); err == nil {
		t.Error("two clients have the lock")
	} else if err != errHeld {
		complain("try of a held lock: %v", err)
	}
	had := make(chan error, 1)
	go func() { had <- mutexes[1].lock(ctx) }()
	if r, ok := mutexes[0].(renewer); ok {
		if err := r.renew(ctx); err != nil {
			complain("renew: %v", err)
		}
	}
	time.Sleep(50 * time.Millisecond) // the second client usually sends its commands for waiting by then
	if err := mutexes[0].unlock(ctx); err != nil {
		complain("unlock: %v", err)
	}
	if err := <-had; err != nil {
		complain("the second did not get the lock: %v", err)
	} else if err := mutexes[1].unlock(ctx); err != nil {
		complain("unlock: %v", err)
	}
}

// useRenewed holds a lock until a library has renewed it by itself. A slow machine may lose the lock, and
// then has fewer commands to check.
func useRenewed(t *testing.T, sys system, addr string) {
	const ttl = 900 * time.Millisecond
	s, err := sys.open(addr, ttl)
	require.NoError(t, err)
	defer s.close()
	m := s.mutex("renewed")
	if err = m.try(t.Context()); err == nil {
		time.Sleep(ttl * 2 / 3)
		err = m.unlock(t.Context())
	}
	t.Log("a hold with a renewal: ", err)
}

// monitor returns the commands that the server executes: "sent" by a client or "called" by a
// script, and the name in lower case.
func monitor(t *testing.T, addr string) <-chan string {
	conn, err := net.Dial("tcp", addr)
	require.NoError(t, err)
	t.Cleanup(func() { _ = conn.Close() })
	_, err = fmt.Fprint(conn, "MONITOR\r\n")
	require.NoError(t, err)
	lines := bufio.NewScanner(conn)
	lines.Buffer(nil, 1<<20)
	if !lines.Scan() || lines.Text() != "+OK" {
		t.Fatalf("MONITOR: %q, %v", lines.Text(), lines.Err())
	}
	commands := make(chan string, 100_000) // more than a test causes
	go func() {                            // ends with the connection
		defer close(commands)
		for lines.Scan() {
			// +1700000000.123456 [0 127.0.0.1:1234] "set" "key", or [0 lua].
			_, rest, _ := strings.Cut(lines.Text(), "[")
			from, rest, _ := strings.Cut(rest, "] \"")
			name, _, _ := strings.Cut(rest, "\"")
			where := "sent"
			if strings.HasSuffix(from, " lua") {
				where = "called"
			}
			commands <- where + " " + strings.ToLower(name)
		}
	}()
	return commands
}
