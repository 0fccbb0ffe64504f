package take

import (
	"maps"
	"slices"

	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
)

// A Redis key that can't be consumed, for example a list where the mapping expects a counter, stays in Redis.
// The consumer reports it by listing it as parked, and unparks it once a later task has consumed it.

// A reporter is the worker that parked a Redis key. Each worker reports a key once.
type reporter int

const (
	earlierWorker reporter = iota
	thisWorker
)

// ForgetReport allows a Redis key that can't be consumed to be parked again.
func (c *Consumer) ForgetReport(key string) { delete(c.reported, key) }

// maxReportedKeys limits how many Redis keys are parked because they can't be consumed.
const maxReportedKeys = 1000

// reportBadKeys makes the batch park the Redis keys that a task can't consume.
func (c *Consumer) reportBadKeys(b *batchBuilder, task *Task) {
	for _, report := range task.badKeys {
		key := report.Mark.Key
		if c.reported[key] == thisWorker || len(c.reported) >= maxReportedKeys {
			continue
		}
		c.reported[key] = thisWorker
		b.taken.Reports = append(b.taken.Reports, report)
	}
}

// inheritReports tracks the Redis keys that earlier workers reported, so that they are unparked once they
// can be consumed.
func (c *Consumer) inheritReports(parked []ledger.Parked) {
	for i := range parked {
		isWholeKey := parked[i].Entry == ""
		if !isWholeKey {
			continue
		}

		key := parked[i].Key
		if _, known := c.reported[key]; known || len(c.reported) >= maxReportedKeys {
			continue
		}
		if r := c.routeOf(key); r != nil && r.Take {
			c.reported[key] = earlierWorker
		}
	}
}

// resolveReports makes the batch unpark the reported Redis keys that a finished task has consumed.
func (c *Consumer) resolveReports(b *batchBuilder, task *Task) {
	for _, key := range slices.Sorted(maps.Keys(c.reported)) {
		if task.hasTaken(key) {
			b.taken.Resolved = append(b.taken.Resolved, key)
			delete(c.reported, key)
		}
	}
}
