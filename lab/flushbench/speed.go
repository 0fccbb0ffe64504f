package main

import (
	"context"

	"github.com/lockkeeper/lockkeeper/lab/rig"
)

// measureSpeeds measures how fast marked hashes become rows.
func (b *bench) measureSpeeds(ctx context.Context) error {
	u := b.bufferOf(mirror)
	changed := u
	changed.Edition = 1
	b.section("Mirrors", "%s marked hashes of %d fields become rows, on loopback. The time includes the worker's checks and its election. "+
		"\"In bulk\" is the database alone, with the same rows from memory. The figures are medians.", rig.Thousands(u.Entries), len(fields))
	b.head("lrrrrr", "database", "new rows/s", "changed rows/s", "in bulk/s", "a new row: CPU µs of worker + Redis + database", "new rows ÷ in bulk")
	for _, db := range b.databases {
		trials := []trial{{buffer: u, db: db}, {buffer: changed, db: db}, {buffer: u, db: db, do: doBulk}}
		all := make([]cells, len(trials))
		for i := range b.rounds * len(trials) { // always in this order, because the second trial changes the rows of the first
			c, err := b.measure(ctx, trials[i%len(trials)])
			if err != nil {
				return err
			}

			all[i%len(trials)] = append(all[i%len(trials)], c)
		}

		toLimit := b.noteRatio("new rows of a mirror ÷ the database alone", rig.Median(all[0].dividedBy(all[2], cell.perSecond)))
		b.row(db.String(), all[0].rate(), all[1].rate(), all[2].rate(), all[0].cpuPerRow(), toLimit)
	}

	return nil
}
