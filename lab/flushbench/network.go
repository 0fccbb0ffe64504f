package main

import (
	"context"
	"slices"
	"time"

	"github.com/lockkeeper/lockkeeper/lab/rig"
	"github.com/lockkeeper/lockkeeper/sqlfence"
)

// measureDistance flushes through proxies with a delay and without. They run in this process, and need CPU in both cases.
func (b *bench) measureDistance(ctx context.Context) error {
	about, err := b.describeDistance(ctx)
	if err != nil {
		return err
	}

	b.section("Distance", "%s %s", about, aboutTheClock)
	b.headOfComparison("2 ms away", "without a delay", "database", "layout")
	var shares []float64
	for _, db := range b.remote() {
		for _, u := range b.buffers(mirror, counterHash, counterKeys, visitQueue) {
			all, err := b.inTurns(ctx, trial{buffer: u, db: db, path: away}, trial{buffer: u, db: db, path: proxied})
			if err != nil {
				return err
			}

			texts := b.compare("2 ms away ÷ the same proxies without a delay", all[0], all[1], db.String(), string(u.Layout))
			b.row(texts...)
			shares = append(shares, all[0].median(func(c cell) float64 { return 100 * c.proxies.Seconds() / c.Took.Seconds() }))
		}
	}

	if len(shares) > 0 {
		b.paragraph("With the delay, the proxies used %.0f to %.0f %% of one core.", slices.Min(shares), slices.Max(shares))
	}

	return nil
}

// measureCluster takes the same keys from three primaries and from one server, at a distance.
func (b *bench) measureCluster(ctx context.Context) error {
	if _, err := b.oneAndThree(); err != nil {
		return err
	}

	about, err := b.describeDistance(ctx)
	if err != nil {
		return err
	}

	u, db := b.bufferOf(counterKeys), b.preferred(sqlfence.Postgres)
	b.section("Cluster, 2 ms away", "The keys have no hash tag. All servers share the cores. %s %s", about, aboutTheClock)
	all, err := b.inTurns(ctx, trial{buffer: u, db: db, path: away, on: b.three}, trial{buffer: u, db: db, path: away})
	if err != nil {
		return err
	}

	b.headOfComparison(b.three.name, b.one.name, "database")
	texts := b.compare("taken keys on 3 primaries ÷ one server, 2 ms away", all[0], all[1], db.String())
	b.row(texts...)
	return nil
}

// measureTrips counts the round trips of a backlog with each layout.
func (b *bench) measureTrips(ctx context.Context) error {
	both, err := b.oneAndThree()
	if err != nil {
		return err
	}

	rows := min(b.rows, 50_000)
	b.section("Round trips for 1,000 rows", "A running job is paused, gets %s rows and is resumed, 2 ms away. A round trip begins whenever the worker writes "+
		"to a connection after a reply. The figure for Redis is that of the busiest server. It leaves out what goes by the clock (reports, probes and the lock), "+
		"and counts the same request once for each transaction. With follow, it includes the marking.", rig.Thousands(rows))
	b.head("lllrrr", "Redis", "database", "layout", "to Redis", "to the database", "to Redis, with nothing left out")
	for _, on := range both {
		for _, db := range b.remote() {
			for _, u := range b.buffers(mirror, followed, counterKeys, counterHash, visitQueue, hashWithSQL) {
				u.Entries, u.Articles = rows, rows
				if err := b.countTrips(ctx, trial{buffer: u, db: db, on: on, path: away, start: paused}); err != nil {
					return err
				}
			}
		}
	}

	return nil
}

func (b *bench) countTrips(ctx context.Context, t trial) error {
	t.IsTagged = t.Layout == mirror && t.on != b.one
	t.ready = func(_ *rig.Child, n *network) error {
		n.takeTrips()
		if err := t.fill(ctx, t.on); err != nil {
			return err
		}

		if t.Layout == followed {
			return poll(ctx, 20*time.Millisecond, func() error { return checkMarks(ctx, t.on, t.Entries) })
		}

		n.takeTrips()
		return nil
	}
	c, err := b.measure(ctx, t)
	if err != nil {
		return err
	}

	perThousand := func(trips int) string { return rig.FormatNumber(1000*float64(trips)/float64(t.Entries), 1) }
	ofDatabase := "–"
	if t.db.Server != nil {
		ofDatabase = perThousand(c.trips.database)
	}

	b.row(t.on.name, t.db.String(), string(t.Layout), perThousand(c.trips.redis), ofDatabase, perThousand(c.trips.allRedis))
	return nil
}
