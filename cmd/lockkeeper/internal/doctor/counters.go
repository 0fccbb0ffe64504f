package doctor

import "fmt"

const (
	counterBytes = 115       // memory of a fence counter, without its name
	manyCounters = 100 << 20 // bytes of all counters that are worth a note
)

// Counters is the number of fence counters, and about how much memory they use.
type Counters struct{ N, Bytes int64 }

func (c *Counters) add(key string) {
	c.N++
	c.Bytes += counterBytes + int64(len(key))
}

// counters estimates the fence counters of the whole server from the keys that SCAN has returned.
func (k *Keys) counters() Counters {
	if k.Seen == 0 || k.Seen >= k.Total {
		return k.Counters
	}

	more := float64(k.Total) / float64(k.Seen)
	return Counters{int64(float64(k.Counters.N) * more), int64(float64(k.Counters.Bytes) * more)}
}

func (c Counters) String() string {
	return fmt.Sprintf("%s (about %s)", plural(c.N, "fencing token counter", "fencing token counters"), size(c.Bytes))
}

// check reports counters that use much memory.
func (c Counters) check() []Finding {
	if c.Bytes < manyCounters {
		return nil
	}

	return bad(Note, "Redis has "+c.String(), "each lock name keeps a counter for an hour after its last use (7 days with Lockkeeper 0.1)",
		"lower Config.FenceTTL to a few minutes (--fence-ttl 5m), or use fewer lock names")
}
