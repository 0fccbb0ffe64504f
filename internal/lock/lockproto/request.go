package lockproto

import (
	"fmt"
	"strconv"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/redis/script"
)

// A Request is an encoded script call.
type Request struct {
	Script     *script.Script
	Keys, Args []string
}

// Millis is a duration encoded as a script argument. A lock caches its TTL in this form to save an allocation per request.
type Millis string

// MillisOf rounds a duration down to milliseconds.
func MillisOf(d time.Duration) Millis { return Millis(formatInt(d.Milliseconds())) }

func formatInt(n int64) string { return strconv.FormatInt(n, 10) }

func formatFence(fence uint64) string { return strconv.FormatUint(fence, 10) }

// readMillis parses a duration in milliseconds.
func readMillis(value any) time.Duration {
	return time.Duration(script.Number(value)) * time.Millisecond
}

// unexpected returns the error for a malformed reply.
func unexpected(reply any) error { return fmt.Errorf("unexpected reply %v (%T)", reply, reply) }
