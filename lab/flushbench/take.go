package main

import (
	"context"
	"fmt"

	"github.com/lockkeeper/lockkeeper/lab/rig"
)

// aboutTheClock says what the time of a rate includes.
const aboutTheClock = "Each measurement has a new process and new tables. On both sides, a rate covers the time from the end of the first batch until " +
	"the last entry is committed and has left Redis or lost its mark. The start is the time before that, from when the process is connected: " +
	"the first batch, and for the flush also its checks and its election. The sides take turns, and a ratio is the median of the rounds' ratios."

// measureTakes compares the flush of counters and queues with the loop, on loopback.
func (b *bench) measureTakes(ctx context.Context) error {
	b.section("Counters and queues against the loop", "The loop is not safe against a crash, and writes %s entries with one prepared statement. %s",
		rig.Thousands(loopBatch(b.batch)), aboutTheClock)
	if err := b.compareWithLoop(ctx, loopback, "counters and queues ÷ the loop"); err != nil || b.baseline == "" {
		return err
	}

	return b.compareWithBaseline(ctx)
}

// compareWithBaseline prints a line for each database and layout, including sql, for which there is no loop.
func (b *bench) compareWithBaseline(ctx context.Context) error {
	b.section("Counters and queues against the baseline", "Entries per second, measured as above.")
	b.head("llrrr", "database", "layout", "flush", "baseline", "flush ÷ baseline")
	for _, db := range b.databases {
		for _, u := range b.buffers(counterHash, counterKeys, visitQueue, hashWithSQL) {
			all, err := b.inTurns(ctx, trial{buffer: u, db: db}, trial{buffer: u, db: db, program: b.baseline})
			if err != nil {
				return err
			}

			ratio := rig.FormatNumber(rig.Median(all[0].dividedBy(all[1], cell.perSecond)), 2)
			b.row(db.String(), string(u.Layout), all[0].rate(), all[1].rate(), ratio)
		}
	}

	return nil
}

// measureFarTakes does the same at a distance.
func (b *bench) measureFarTakes(ctx context.Context) error {
	about, err := b.describeDistance(ctx)
	if err != nil {
		return err
	}

	b.section("Counters and queues against the loop, 2 ms away", "%s %s", about, aboutTheClock)
	return b.compareWithLoop(ctx, away, "counters and queues ÷ the loop, 2 ms away")
}

// compareWithLoop prints a line for each database and layout.
func (b *bench) compareWithLoop(ctx context.Context, p path, work string) error {
	b.headOfComparison("flush", "loop", "database", "layout")
	for _, db := range b.databases {
		for _, u := range b.buffers(counterHash, counterKeys, visitQueue) {
			all, err := b.inTurns(ctx, trial{buffer: u, db: db, path: p}, trial{buffer: u, db: db, path: p, do: doLoop})
			if err != nil {
				return err
			}

			texts := b.compare(work, all[0], all[1], db.String(), string(u.Layout))
			b.row(texts...)
		}
	}

	return nil
}

// describeDistance measures the delay of the proxies.
func (b *bench) describeDistance(ctx context.Context) (string, error) {
	near, err := timePing(ctx, b.one.addrs[0], 0)
	if err != nil {
		return "", err
	}

	far, err := timePing(ctx, b.one.addrs[0], distance)
	return fmt.Sprintf("Proxies delay the replies of Redis and the database, but not of SQLite. The median PING takes %.2f ms through them, and %.2f ms without the delay.",
		1000*far.Seconds(), 1000*near.Seconds()), err
}
