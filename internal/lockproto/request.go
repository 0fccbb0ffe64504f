package lockproto

import (
	"fmt"
	"strconv"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/script"
)

// A Request is a call of a script that is ready to be sent.
type Request struct {
	Script     *script.Script
	Keys, Args []string
}

// Millis is a duration as the scripts take it. A lock keeps its TTL in this form, which saves an allocation in each request.
type Millis string

// MillisOf rounds a duration down to milliseconds.
func MillisOf(d time.Duration) Millis { return Millis(formatInt(d.Milliseconds())) }

func formatInt(n int64) string { return strconv.FormatInt(n, 10) }

func formatFence(fence uint64) string { return strconv.FormatUint(fence, 10) }

// readMillis reads a duration of a reply.
func readMillis(value any) time.Duration {
	return time.Duration(script.Number(value)) * time.Millisecond
}

// unexpected returns the error for a reply that its script never gives.
func unexpected(reply any) error { return fmt.Errorf("unexpected reply %v (%T)", reply, reply) }
