package main

import (
	"context"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

// A lock is released at a primary that was killed and is back, and does not know the lock: another
// server has taken over, and has granted it.
func TestReplacedPrimaryAnswers(t *testing.T) {
	for _, tt := range []struct {
		name        string
		from, until int64 // in which the old primary answers
		want        bool
	}{
		{"there was none", 0, 0, false},
		{"it answers", 100, 400, true},
		{"it begins while the request is on its way", 200, 400, true},
		{"it has ended before", 50, 199, false},
		{"it begins afterwards", 202, 400, false},
	} {
		s := newStory().gets(100, "w1", 1, 100, 900).says(199, "w1", 1, event{What: free}).
			asks(200, "w1", 1, toRelease, no, 0).says(202, "w1", 1, event{What: released, Text: string(kindLost)})
		if tt.until > 0 {
			s.parent(tt.from, replaced, parentName, tt.until, "")
		}
		var oracles []string
		for _, v := range s.history().judge() {
			assert.Equal(t, v.announced, tt.want, tt.name, v.text)
			oracles = append(oracles, v.oracle)
		}
		got := strings.Join(oracles, ", ")
		assert.Equal(t, got, "O4 leases in an order, O7 no loss before its time", tt.name)
	}
}

// There is one primary too many from the promotion of a replica until the old primary follows it, and
// again when a server comes back as what it was.
func TestWatchRoles(t *testing.T) {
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
	ends := func(n int) event {
		var events []event
		redistest.WaitFor(t, "the watcher has seen it", func() bool {
			events, err = readJournal(path)
			return err != nil || len(events) == n
		})
		require.NoError(t, err)
		require.Equal(t, events[n-1].What, replaced)
		return events[n-1]
	}
	asked := func(s *redistest.Server) { // all servers, once more
		n := g.conns[s].Requests()
		redistest.WaitFor(t, "the watcher has asked", func() bool { return g.conns[s].Requests() > n+2 })
	}

	began := monotonic()
	asked(next)
	next.Do(t, "REPLICAOF", "NO", "ONE")
	promoted := monotonic()
	asked(next)
	demoted := monotonic()
	old.Replace(next)
	if e := ends(1); e.At < began || e.At > promoted || e.Until < demoted {
		t.Errorf("one too many from %d to %d, want from %d..%d to %d or later", e.At, e.Until, began, promoted, demoted)
	}

	old.Kill()
	asked(next)
	next.Do(t, "REPLICAOF", "NO", "ONE")
	ends(2) // at once
	down := monotonic()
	asked(next)
	old.Restart()
	asked(old)
	next.Replace(old)
	if e := ends(3); e.At < down {
		t.Errorf("one too many from %d on, but the old one was down at %d", e.At, down)
	}
}
