package core

import "time"

// MaxLabelBytes is the length of the longest label of a process.
const MaxLabelBytes = 256

// A TTL above waitTTL makes no wait and no pause longer than this one does. It is the default TTL.
const waitTTL = 10 * time.Second

// MaxRetry is how long a call on a lease retries at most: as long as a lease with the default TTL can last.
const MaxRetry = waitTTL - waitTTL/10

// RenewInterval returns the longest time from a grant or a renewal to the next renewal.
func RenewInterval(ttl time.Duration) time.Duration { return ttl / 3 }

// RenewTimeout returns the longest wait for the answer to a renewal.
func RenewTimeout(ttl time.Duration) time.Duration { return ttl / 4 }

// DefaultMargin returns the margin of a lease whose client has chosen none.
func DefaultMargin(ttl time.Duration) time.Duration { return max(ttl/10, 2*time.Millisecond) }

// MarginFits reports whether a margin leaves a renewal more than one interval in which to succeed.
func MarginFits(margin, ttl time.Duration) bool { return margin < RenewInterval(ttl) }
