package main

import (
	"context"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
)

// A faultSort has the faults of one nemesis, and its longest pause between two of them.
type faultSort struct {
	maxRest time.Duration
	faults  []fault
}

func (r *takeRun) faultSorts() []faultSort {
	processes := []fault{
		{"active worker killed", (*nemesis).killActive},
		{"worker frozen before a write", freezeOnce(freezeWrite)},
		{"worker frozen before an acknowledgement", freezeOnce(freezeAck)},
		{"active worker stopped", (*nemesis).stopActive},
	}
	connections := []fault{
		{"answer to a commit lost", (*nemesis).loseCommit},
		{"connections to Redis cut", func(n *nemesis, _ context.Context) error { n.active().Redis.ResetConnections(); return nil }},
		{"replies of Redis lost", func(n *nemesis, ctx context.Context) error { return n.loseBriefly(ctx, n.active().Redis) }},
	}
	database := []fault{
		{"refused entries retried", func(_ *nemesis, ctx context.Context) error {
			return insist(ctx, func(ctx context.Context) error { return r.retrySome(ctx, 20) })
		}},
		{"table of the queues away", func(_ *nemesis, ctx context.Context) error { return r.hideTable(ctx) }},
	}
	if r.db.Server != nil {
		database = append(database, fault{"database killed", (*nemesis).restartDatabase})
		connections = append(connections,
			fault{"connections to the database cut", func(n *nemesis, _ context.Context) error { n.active().db.ResetConnections(); return nil }},
			fault{"replies of the database lost", func(n *nemesis, ctx context.Context) error { return n.loseBriefly(ctx, n.active().db) }})
	}

	return []faultSort{{10 * time.Second, processes}, {passEvery, connections}, {20 * time.Second, database}, {20 * time.Second, r.servers.faults}}
}

func (n *nemesis) active() *slot {
	if s, _, _ := n.fleet.current(); s != nil {
		return s
	}

	return n.any()
}

func freezeOnce(where string) func(*nemesis, context.Context) error {
	return func(n *nemesis, ctx context.Context) error {
		before := n.fleet.counts().freezes
		if s, epoch := n.deafActive(ctx); s != nil {
			n.freezeOne(ctx, s, epoch, where, "") // the totals show what a stale worker has done
		}

		if n.fleet.counts().freezes == before {
			return errMissed
		}

		return nil
	}
}

// loseCommit makes the next transaction of the active worker fail after it has committed.
func (n *nemesis) loseCommit(ctx context.Context) error {
	s, before := n.active(), n.fleet.counts().lostCommits
	n.fleet.mu.Lock()
	child := s.Worker // another nemesis may replace it
	n.fleet.mu.Unlock()
	child.Tell(loseCommit)
	if !n.fleet.awaitHeard(ctx, time.Second, func(h heard) bool { return h.lostCommits > before }) {
		return errMissed
	}

	return nil
}

func (n *nemesis) loseBriefly(ctx context.Context, way *redistest.Proxy) error {
	way.DropReplies()
	defer way.Heal()

	return pause(ctx, n.span(passEvery, 2*passEvery))
}

// hideTable renames a table for a moment, so that entries on their way have to wait for it.
func (r *takeRun) hideTable(ctx context.Context) error {
	for _, names := range []string{"queue RENAME TO hidden", "hidden RENAME TO queue"} {
		if err := insist(ctx, func(ctx context.Context) error { return r.execute(ctx, "ALTER TABLE "+names) }); err != nil {
			return err
		}

		_ = pause(ctx, time.Second) // ctx does not end
	}

	return nil
}
