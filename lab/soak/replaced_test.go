package main

import (
	"context"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

// A release reaches a restarted former primary, which doesn't know the lock that its replacement granted. The
// violations are expected only if that server was acting as a primary during the request.
func TestStalePrimaryExplainsFailedRelease(t *testing.T) {
	for _, tt := range []struct {
		name          string
		from, until   int64 // when the stale primary responds
		wantAnnounced bool
	}{
		{name: "no stale primary"},
		{name: "throughout the request", from: 100, until: 400, wantAnnounced: true},
		{name: "while the request is in flight", from: 200, until: 400, wantAnnounced: true},
		{name: "before the request", from: 50, until: 199},
		{name: "after the request", from: 202, until: 400},
	} {
		t.Run(tt.name, func(t *testing.T) {
			s := newScenario().acquire(100, "w1", 1, 100, 900).emit(199, "w1", 1, event{What: free}).
				request(200, "w1", 1, toRelease, no, 0).emit(202, "w1", 1, event{What: released, Text: string(kindLost)})
			if tt.until > 0 {
				s.emitParent(tt.from, replaced, parentName, tt.until, "")
			}

			var oracles []string
			for _, v := range s.history().judge() {
				assert.Equal(t, v.announced, tt.wantAnnounced, v.text)
				oracles = append(oracles, v.oracle)
			}
			assert.SliceEqual(t, oracles, []string{"O4 replies are linearizable", "O7 no premature lease loss"})
		})
	}
}

// There is an extra primary from a replica's promotion until the old primary is demoted, and again when a killed server
// restarts as a primary.
func TestWatchRolesRecordsExtraPrimaries(t *testing.T) {
	old, next := redistest.StartReplicated(t)
	path := filepath.Join(t.TempDir(), "parent.jsonl")
	j, err := openJournal(path)
	require.NoError(t, err)
	g := &group{servers: []*redistest.Server{old, next}, conns: make(map[*redistest.Server]*redistest.Conn)}
	for _, s := range g.servers {
		g.conns[s] = redistest.NewConn(s.Addr())
		t.Cleanup(g.conns[s].Close)
	}
	g.primaries.Store(&[]*redistest.Server{old})

	var watch sync.WaitGroup
	ctx, stop := context.WithCancel(t.Context())
	watch.Go(func() { (&round{journal: j, group: g}).watchRoles(ctx, time.Hour) })
	defer watch.Wait()
	defer stop()

	waitForEvent := func(n int) event {
		var events []event
		redistest.WaitFor(t, "the watcher records the event", func() bool {
			events, err = readJournal(path)
			return err != nil || len(events) == n
		})
		require.NoError(t, err)
		require.Equal(t, events[n-1].What, replaced)
		return events[n-1]
	}
	waitForPoll := func(s *redistest.Server) { // long enough for a full pass over all servers
		n := g.conns[s].Requests()
		redistest.WaitFor(t, "the watcher polls again", func() bool { return g.conns[s].Requests() > n+2 })
	}

	start := monotonic()
	waitForPoll(next)
	next.Do(t, "REPLICAOF", "NO", "ONE")
	promoted := monotonic()
	waitForPoll(next)
	demoted := monotonic()
	old.Replace(next)

	period := waitForEvent(1)
	assert.GreaterOrEqual(t, period.At, start)
	assert.LessOrEqual(t, period.At, promoted)
	assert.GreaterOrEqual(t, period.Until, demoted)

	old.Kill()
	waitForPoll(next)
	next.Do(t, "REPLICAOF", "NO", "ONE")
	waitForEvent(2) // recorded immediately
	down := monotonic()
	waitForPoll(next)
	old.Restart()
	waitForPoll(old)
	next.Replace(old)

	assert.GreaterOrEqual(t, waitForEvent(3).At, down, "a server that is down must not count as a primary")
}
