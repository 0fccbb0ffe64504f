package doctor

import "fmt"

const (
	counterBytes = 115       // memory used by a fencing token counter, excluding its key name
	manyCounters = 100 << 20 // total bytes at which the counters are reported
)

// Counters holds the number of fencing token counters and their estimated memory usage.
type Counters struct{ N, Bytes int64 }

func (c *Counters) add(key string) {
	c.N++
	c.Bytes += counterBytes + int64(len(key))
}

// counters extrapolates the counters among the scanned keys to the whole server.
func (k *Keys) counters() Counters {
	if k.Seen == 0 || k.Seen >= k.Total {
		return k.Counters
	}

	more := float64(k.Total) / float64(k.Seen)
	return Counters{int64(float64(k.Counters.N) * more), int64(float64(k.Counters.Bytes) * more)}
}

func (c Counters) String() string {
	count := plural(c.N, "fencing token counter", "fencing token counters")
	return fmt.Sprintf("%s (about %s)", count, formatBytes(c.Bytes))
}

// check reports counters that use a lot of memory.
func (c Counters) check() []Finding {
	if c.Bytes < manyCounters {
		return nil
	}

	return []Finding{{
		Level: Note,
		What:  "Redis has " + c.String(),
		Why:   "each lock name keeps a counter for an hour after its last use",
		Fix:   "lower Config.FenceTTL to a few minutes (--fence-ttl 5m), or use fewer lock names",
	}}
}
