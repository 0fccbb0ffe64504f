package schedulerules

import "time"

// MaxAhead is how far a stored time can be ahead of the Redis clock before that shows that a clock went back. It exceeds
// the time by which a tick may start early.
const MaxAhead = 30 * time.Second

// IsFuture reports whether t was stored before a clock went back. now is on the Redis clock.
func IsFuture(t, now time.Time) bool { return t.Sub(now) > MaxAhead }
