package lockproto

import (
	"strings"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/lock/core"
)

// IsPlaceholder reports whether an owner token belongs to the value that closes a lost lock. See lua/lost.lua.
func IsPlaceholder(owner string) bool { return strings.HasPrefix(owner, "lost.") }

// CounterRewriteInterval is how often polls rewrite the counter (keepCounter in lua/fence.lua). A counter that is older
// than that can prove a loss, so the release of a longer hold must rewrite it too.
const CounterRewriteInterval = 10 * time.Second

// counterSlack is how much less than Settings.FenceTTL the counter is sure to outlive a poll. It includes the time that
// a request may be in flight.
const counterSlack = CounterRewriteInterval + 5*time.Second

// encodeSighting returns the argument of lua/lost.lua. It returns "" if there is no sighting, or if it is so old that the
// counter may simply have expired.
func (s *Scripts) encodeSighting(seen core.Sighting) string {
	if seen.CloseFor < time.Millisecond || seen.Age > s.fenceTTL-counterSlack {
		return ""
	}

	return formatFence(seen.Fence) + ":" + string(MillisOf(seen.CloseFor)) + ":" + formatInt(seen.PositionExpiry) + ":" + seen.Owner
}
