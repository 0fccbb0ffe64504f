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

// TestMain runs the test binary as a worker if workerEnv is set, as main does.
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
		pairTTL: time.Second, crashes: 1, crashesOf: 1, atOnce: 1, otherKeys: 10,
		patience: 1500 * time.Millisecond, pauses: 1,
		stall: 30 * time.Millisecond, stuckAfter: 500 * time.Millisecond,
		slotsSettle: 20 * time.Millisecond, slotsBusy: 200 * time.Millisecond,
		outages:  []outage{{try: true}, {deadline: time.Second, roundTrip: time.Millisecond, restarts: true}},
		capacity: 20 * time.Millisecond, healthy: 200 * time.Millisecond, silence: 100 * time.Millisecond,
		downtime: 10 * time.Millisecond, recoverWithin: 300 * time.Millisecond,
	}
}

// The runs are too short to produce meaningful figures.
func TestEveryScenarioRuns(t *testing.T) {
	if testing.Short() {
		t.Skip("starts hundreds of processes")
	}
	if !rig.Supported {
		t.Skipf("optional: %v", errUnsupported)
	}
	redistest.Program(t) // skips or fails the test if there is no redis-server

	oneOfEach := []string{
		"raw-goredis", "raw-rueidis", "redsync-rueidis", "redislock-tuned", "rueidislock",
		"lockkeeper-rueidis", "lockkeeper-goredis",
	}
	for _, tt := range []struct {
		name    string // the scenarios, as for -run
		systems []string
		unix    bool
	}{
		{name: "S1,S3,S8"},
		{name: "S1try,S2-64,S4,S4w", systems: oneOfEach},
		{name: "S5,S6,S7", systems: []string{"redsync", "rueidislock-tuned", "lockkeeper-rueidis"}},
		{name: "S9,S11-2,S11w"},
		{name: "S12"},
		{name: "S13-16,S14"},
		{name: "S2-512"},
		{name: "S2-4", systems: oneOfEach, unix: true},
	} {
		t.Run(tt.name, func(t *testing.T) {
			t.Parallel() // S5, S6 and S7 mostly wait
			b := &bench{clock: newClock(), unix: tt.unix, progress: t.Output()}
			opts := options{scenarios: list(tt.name), systems: tt.systems, settings: tinySettings()}

			r, err := measureAll(t.Context(), b, opts)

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
			assert.Equal(t, s.Error, "", tab.Name, r.System)
			if _, measured := s.Values[tab.Main]; !measured {
				assert.Greater(t, len(s.Notes), 0, "a missing figure needs a note", tab.Name, r.System)
			}
		}
		assert.Equal(t, r.Violations, 0, "violations", tab.Name, r.System)
	}
}

// A noopLock admits every caller immediately.
type noopLock struct{}

func (noopLock) lock(context.Context) error   { return nil }
func (noopLock) try(context.Context) error    { return nil }
func (noopLock) unlock(context.Context) error { return nil }

func TestGuardDetectsBrokenMutex(t *testing.T) {
	// The race detector does not watch memory that is mapped from a file.
	path := filepath.Join(t.TempDir(), "guard")
	protected, err := mapGuard(path)
	if err != nil {
		t.Skipf("optional: %v", err)
	}
	protected.enter(9, 9) // this holder never leaves
	c := newClock()
	var all []*contender
	for i := range int64(8) {
		all = append(all, &contender{clock: c, guard: protected, mutex: noopLock{}, who: i + 1, group: i + 1})
	}

	redistest.WaitFor(t, "a violation is detected", func() bool {
		now := c.now()
		r, err := contend(t.Context(), c, window{Begin: now, Start: now, End: now + int64(100*time.Millisecond)}, all)
		require.NoError(t, err)
		return r.Violations > 0 // unless the window has passed before the first entry
	})

	remapped, err := mapGuard(path)
	require.NoError(t, err)
	assert.Equal(t, remapped.count, protected.count, "mappings of one file must share memory")
	assert.NotEqual(t, remapped.count, 0)
}

func TestGuardDetectsTooManySemaphoreHolders(t *testing.T) {
	const measured = true
	for others, wantViolations := range map[int64]int64{0: 0, 1: 0, 2: 1} {
		t.Run(fmt.Sprint(others, " other holders"), func(t *testing.T) {
			con := &contender{guard: &guard{}, slots: 2}
			con.guard.holders.Store(others)

			con.hold(0, measured)

			assert.Equal(t, con.result.Violations, wantViolations)
			assert.Equal(t, con.guard.holders.Load(), others)
		})
	}
}

func TestSystemsProvideDeclaredLockKinds(t *testing.T) {
	server := redistest.Start(t)
	for _, sys := range systems() {
		t.Run(sys.name, func(t *testing.T) {
			client, err := sys.open(server.Addr(), time.Hour)
			require.NoError(t, err)
			defer client.close()
			try := func(kind lockKind, name string) error { return kind.newLock(client, sys.name+name).try(t.Context()) }

			if sys.hasSemaphore {
				assert.NoError(t, try(lockKind{Slots: 2}, ":slots"))
				assert.NoError(t, try(lockKind{Slots: 2}, ":slots"))
				assert.Equal(t, try(lockKind{Slots: 2}, ":slots"), errHeld)
			}
			if sys.hasMulti {
				assert.NoError(t, try(lockKind{Names: 2}, ":names"))
				assert.Equal(t, try(lockKind{}, ":names:0"), errHeld)
				assert.Equal(t, try(lockKind{}, ":names:1"), errHeld)
				assert.NoError(t, try(lockKind{}, ":names:2"))
			}
		})
	}
}

func TestGuardTracksOverlapsAndHandoffs(t *testing.T) {
	const (
		first, second, third = 1, 2, 3
		groupA, groupB       = 1, 2
		lastExit             = 8
	)
	g := &guard{}

	assert.Equal(t, g.enter(first, groupA), entry{alone: true})
	assert.Equal(t, g.enter(second, groupB), entry{handoff: true})

	assert.True(t, g.leave(first, lastExit-1), "the first holder owns the guard")
	assert.False(t, g.leave(second, lastExit), "the overlapping holder doesn't own the guard")

	assert.Equal(t, g.enter(third, groupB), entry{alone: true, left: lastExit})
	assert.Equal(t, g.count, 3)
}

// TestWireCommands checks that no system both sends a command and calls it from a script. Redis counts the two
// together, so only the command's name can distinguish them.
func TestWireCommands(t *testing.T) {
	for _, sys := range systems() {
		t.Run(sys.name, func(t *testing.T) {
			t.Parallel()
			server := redistest.Start(t)
			commands := monitor(t, server.Addr())

			useContended(t, sys, server.Addr())
			useRenewed(t, sys, server.Addr())
			server.Do(t, "ECHO", "the end")

			seen := map[monitoredCommand]bool{}
			for command := range commands {
				if command == (monitoredCommand{name: "echo"}) {
					break
				}
				seen[command] = true
			}
			for command := range seen {
				if command.name == "info" || command.name == "pubsub" {
					continue // sent and called: INFO is seldom sent, and subscriberChecks counts PUBSUB
				}
				assert.Equal(t, sys.onTheWire(command.name), !command.fromScript, command)
			}
			assert.True(t, seen[monitoredCommand{name: "evalsha"}], "every system must run a script", seen)
		})
	}
}

// useContended lets two clients of a system compete for a lock. Errors of other libraries, which have
// timeouts of their own, are only logged: the test needs just the commands that they send.
func useContended(t *testing.T, sys system, addr string) {
	reportf := t.Errorf
	if sys.kind != ours {
		reportf = t.Logf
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
		t.Error("try of a held lock succeeded, want errHeld")
	} else if err != errHeld {
		reportf("try of a held lock: got %v, want errHeld", err)
	}

	acquired := make(chan error, 1)
	go func() { acquired <- mutexes[1].lock(ctx) }()
	if r, ok := mutexes[0].(renewer); ok {
		if err := r.renew(ctx); err != nil {
			reportf("renew: %v", err)
		}
	}
	time.Sleep(50 * time.Millisecond) // usually long enough for the second client to start waiting
	if err := mutexes[0].unlock(ctx); err != nil {
		reportf("unlock: %v", err)
	}
	if err := <-acquired; err != nil {
		reportf("lock after the release: %v", err)
	} else if err := mutexes[1].unlock(ctx); err != nil {
		reportf("unlock: %v", err)
	}
}

// useRenewed holds a lock long enough for an automatic renewal. A slow host may lose the lock, which only leaves fewer
// commands to check.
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

type monitoredCommand struct {
	name       string // in lower case
	fromScript bool
}

// monitor streams the commands that Redis executes.
func monitor(t *testing.T, addr string) <-chan monitoredCommand {
	conn, err := net.Dial("tcp", addr)
	require.NoError(t, err)
	t.Cleanup(func() { _ = conn.Close() })

	_, err = fmt.Fprint(conn, "MONITOR\r\n")
	require.NoError(t, err)
	lines := bufio.NewScanner(conn)
	lines.Buffer(nil, 1<<20)
	require.True(t, lines.Scan(), "MONITOR must reply", lines.Err())
	require.Equal(t, lines.Text(), "+OK")

	commands := make(chan monitoredCommand, 100_000) // more than a test causes
	go func() {                                      // ends with the connection
		defer close(commands)
		for lines.Scan() {
			// +1700000000.123456 [0 127.0.0.1:1234] "set" "key", or [0 lua].
			_, rest, _ := strings.Cut(lines.Text(), "[")
			from, rest, _ := strings.Cut(rest, "] \"")
			name, _, _ := strings.Cut(rest, "\"")
			commands <- monitoredCommand{name: strings.ToLower(name), fromScript: strings.HasSuffix(from, " lua")}
		}
	}()
	return commands
}
