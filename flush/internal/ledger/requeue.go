package ledger

import (
	"context"
	"strconv"

	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
	"github.com/lockkeeper/lockkeeper/flush/internal/source"
)

var requeueScript = loadScript("bring_marks_back")

// RequeueMarks moves all marks from the given deferred sets back to the dirty set.
func (l *Ledger) RequeueMarks(ctx context.Context, sets ...string) error {
	for len(sets) > 0 {
		left, err := l.redis.Eval(ctx, requeueScript, []string{l.keys.Dirty, sets[0]}, strconv.Itoa(source.MaxKeys))
		if err != nil {
			return err
		}
		if parseCount(left) == 0 {
			sets = sets[1:]
		}
	}
	return nil
}

// RequeueStranded requeues keys that have a version but aren't in any set that this ledger reads. Earlier releases leave
// such marks behind when a mapping is removed from the config.
func (l *Ledger) RequeueStranded(ctx context.Context) error {
	anyHeldSet := &rows.Pattern{Literals: []string{l.keys.Held(""), ""}} // the prefix of the held sets, then any mapping name
	acceptAll := func(string) int { return 0 }                           // the index of the only pattern
	requeue := func(_ int, sets []string, _ float64) error { return l.RequeueMarks(ctx, sets...) }
	if err := l.redis.Walk(ctx, []*rows.Pattern{anyHeldSet}, acceptAll, requeue, nil); err != nil {
		return err
	}
	p, err := l.ReadPage(ctx, l.keys.Dirty, 0, 1)
	if err != nil {
		return err
	}
	if !p.HasStranded {
		return nil
	}
	// The remaining marks were in a sorted set that was deleted or evicted, so only their versions are left.
	return l.scanHash(ctx, l.keys.Versions, func(keys, _ []string) error {
		_, err := l.MarkChanged(ctx, keys)
		return err
	})
}
