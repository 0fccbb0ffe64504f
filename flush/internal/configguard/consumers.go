package configguard

import (
	"context"

	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
)

// A load must not create Redis keys that a worker consumes. If it restored views:7 from a row with 1,000 views, a take
// mapping would add those 1,000 to the same row.

// A Consumer is a take mapping of a running job.
type Consumer struct {
	Job  string
	Keys string // the mapping's key pattern
}

// FindConsumers returns the mappings that would consume the Redis keys of routes. This job's recorded mappings
// count only with hasOldWorker, which means that one of its workers runs with a different config.
func (rv *Reviewer) FindConsumers(
	ctx context.Context, c ledger.Control, routes route.Routes, hasOldWorker bool,
) ([]Consumer, error) {
	if err := rv.registry.read(ctx, c); err != nil {
		return nil, err
	}

	var consumers []Consumer
	collect := func(jobName string, meanings []Meaning) {
		rec := record(meanings).indexed()
		for _, r := range routes {
			if keys, found := rec.findConsumedPattern(r, rv.job.Routes); found {
				consumers = append(consumers, Consumer{Job: jobName, Keys: keys})
			}
		}
	}
	if hasOldWorker {
		collect(rv.job.Name, Recorded(c))
	}
	for _, other := range rv.registry.others {
		if other.isRunning {
			collect(other.name, other.Meanings)
		}
	}
	return consumers, nil
}

// findConsumedPattern returns the key pattern of a take mapping in rec that reads the same data as r, one of routes.
func (rec *indexedRecord) findConsumedPattern(r *route.Route, routes route.Routes) (keys string, found bool) {
	ours := Of(r)
	if recorded, found := rec.lookup(&ours); found && !recorded.IsTaken {
		return "", false // that job copies the keys too, even if a broader pattern has take
	}
	for _, m := range rec.record {
		theirs := m.withKnownTakenFields()
		redisKey, overlaps := ours.findSharedKey(&theirs)
		if theirs.IsTaken && overlaps && isRoutedTo(r, redisKey, routes) {
			return theirs.Keys, true
		}
	}
	return "", false
}

// HasConsumed reports whether a take mapping may have consumed entries before, even under another name or in another job.
func (rv *Reviewer) HasConsumed(ctx context.Context, c ledger.Control, r *route.Route) (bool, error) {
	if !rv.registry.wasRead() {
		if err := rv.registry.read(ctx, c); err != nil {
			return false, err
		}
	}
	if rv.decoded == nil || rv.decodedFrom != c.Meanings() {
		rv.decoded, rv.decodedFrom = readRecord(c, nil), c.Meanings()
	}

	current := Of(r)
	_, hasMoved := rv.registry.findFormerConsumer(&current)
	hasLostData := c.IsHalted() || c.Generation() > 0

	reader := r.Reader()
	isMatched := c.HasMatched(reader.Name, reader.Patterns) || c.HasMatched(rv.decoded.recordedName(reader), reader.Patterns)
	return hasMoved || hasLostData || isMatched, nil
}
