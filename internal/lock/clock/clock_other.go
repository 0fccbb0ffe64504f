//go:build !linux

package clock

import "time"

// sinceBoot is unknown on this system, so a lease does not age while the machine is suspended. See
// docs/reference/guarantees.md.
func sinceBoot() (time.Duration, bool) { return 0, false }
