package ledger

import (
	"context"
	"strconv"

	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
	"github.com/lockkeeper/lockkeeper/flush/internal/source"
)

// Marks that can't be flushed yet are moved from the dirty set to a deferred set. There is one for keys whose
// rows are waiting, and one for each paused mapping, called its held set. This file moves marks back.

var requeueScript = loadScript("bring_marks_back")

// RequeueMarks moves all marks from the given deferred sets back to the dirty set.
func (l *Ledger) RequeueMarks(ctx context.Context, sets ...string) error {
	for _, set := range sets {
		if err := l.requeueSet(ctx, set); err != nil {
			return err
		}
	}
	return nil
}

// requeueSet empties one deferred set into the dirty set, in chunks.
func (l *Ledger) requeueSet(ctx context.Context, set string) error {
	chunkSize := strconv.Itoa(source.MaxKeys)
	for {
		remaining, err := l.redis.Eval(ctx, requeueScript, []string{l.keys.Dirty, set}, chunkSize)
		if err != nil {
			return err
		}
		if parseCount(remaining) == 0 {
			return nil
		}
	}
}

// RequeueStranded requeues keys that have a version but aren't in any set that this ledger reads. Earlier
// releases leave such marks behind when a mapping is removed from the config.
func (l *Ledger) RequeueStranded(ctx context.Context) error {
	if err := l.requeueAllHeldSets(ctx); err != nil {
		return err
	}

	// Any page tells whether marks are still stranded, so read the smallest one.
	page, err := l.ReadPage(ctx, l.keys.Dirty, 0, 1)
	if err != nil {
		return err
	}
	if !page.HasStranded {
		return nil
	}

	// The remaining marks were in a sorted set that was deleted or evicted, so only their versions are left.
	// Marking such a key again puts it in the dirty set, and keeps its version.
	return l.scanHash(ctx, l.keys.Versions, func(keys, _ []string) error {
		_, err := l.MarkChanged(ctx, keys)
		return err
	})
}

// requeueAllHeldSets scans the keyspace for the job's held sets, including those of mappings that aren't in the
// config, and requeues their marks.
func (l *Ledger) requeueAllHeldSets(ctx context.Context) error {
	// A pattern has a placeholder between its literals, so this one matches the prefix and any mapping name.
	prefix := l.keys.Held("")
	patterns := []*rows.Pattern{{Literals: []string{prefix, ""}}}

	// Walk asks which pattern each key belongs to, and there is only one.
	patternIndex := func(string) int { return 0 }
	requeue := func(_ int, sets []string, _ float64) error {
		return l.RequeueMarks(ctx, sets...)
	}
	return l.redis.Walk(ctx, patterns, patternIndex, requeue, nil)
}
