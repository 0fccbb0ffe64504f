//go:build !linux

package clock

import "time"

// sinceBoot is unsupported on this platform, so time spent suspended doesn't count against a lease. See
// docs/reference/guarantees.md.
func sinceBoot() (time.Duration, bool) { return 0, false }
