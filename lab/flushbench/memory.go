package main

import (
	"context"

	"github.com/lockkeeper/lockkeeper/lab/rig"
	"github.com/lockkeeper/lockkeeper/sqlfence"
)

// measureMemory measures the worker's peak under large backlogs. Only the queue, which is the fastest to empty, has the
// full size.
func (b *bench) measureMemory(ctx context.Context) error {
	b.section("Memory", "The peak of the worker's resident memory. An entry of the stream has %d KiB.", largeEntryBytes>>10)
	b.head("llrrr", "database", "layout", "entries", "peak, MiB", "entries/s")
	earlier, earlierName := b.highest, b.highestName
	for _, u := range b.buffers(visitQueue, counterHash, counterKeys, mirror, largeStream) {
		db := b.preferred(sqlfence.Postgres)
		switch u.Layout {
		case visitQueue:
			u.Entries = b.backlog
			db = b.preferred(sqlfence.SQLite)
		case counterHash, counterKeys:
			u.Articles = min(10_000, max(1, b.backlog/10))
			u.Entries = max(1, b.backlog/10/u.Articles) * u.Articles
		case mirror:
			u.Entries = max(1, b.backlog/20)
		}

		c, err := b.measure(ctx, trial{buffer: u, db: db})
		if err != nil {
			return err
		}

		b.row(db.String(), string(u.Layout), rig.Thousands(u.Entries), rig.Thousands(c.peakMiB()), rig.Thousands(c.perSecond()))
	}

	if earlierName != "" {
		b.paragraph("The highest peak of a flush in the parts above was %s MiB, in %s.", rig.Thousands(earlier.peakMiB()), earlierName)
	}

	return nil
}
