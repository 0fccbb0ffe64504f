package take

import (
	"maps"
	"slices"
)

// A Redis key that can't be consumed, for example a list where the mapping expects a counter, stays in Redis. The
// consumer reports it by listing it as parked, and unparks it once a later task has consumed it.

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
	for _, p := range task.badKeys {
		if c.reported[p.Mark.Key] != thisWorker && len(c.reported) < maxReportedKeys {
			c.reported[p.Mark.Key] = thisWorker
			b.taken.Reports = append(b.taken.Reports, p)
		}
	}
}

// inheritReport tracks a Redis key that an earlier worker parked, so that it is unparked once it can be consumed.
func (c *Consumer) inheritReport(key string) {
	if _, known := c.reported[key]; known || len(c.reported) >= maxReportedKeys {
		return
	}
	if r, _ := c.job.Routes.Match(key); r != nil && r.Take {
		c.reported[key] = earlierWorker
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
