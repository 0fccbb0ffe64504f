package lockproto

import (
	"strings"

	"github.com/lockkeeper/lockkeeper/internal/lock/core"
	"github.com/lockkeeper/lockkeeper/internal/redis/script"
)

// A Message is a notification that a script publishes to a client. It announces a handoff, unless IsWanted is set.
type Message struct {
	Key      string // of the lock
	Owner    string
	IsWanted bool // the owner holds the lock, and another process has begun to wait for it
	Grant    core.Grant
}

// ReadMessage parses a handoff (g) or new-waiter (w) notification, and returns false for anything else:
//
//   - g:lk1:OWNER:FENCE:SINCE:OTHERS:KEY
//   - w:lk1:OWNER:KEY
//
// OWNER is the owner token, and SINCE is the server time of the grant. OTHERS is "0" if no other process is waiting. For a
// sharer, it can also be "s" followed by the granted slot. A trailing "+" then means that the script stopped before
// admitting every eligible waiter.
func ReadMessage(text string) (Message, bool) {
	kind, rest, _ := strings.Cut(text, ":")
	owner, rest, ok := cutOwner(rest)
	if !ok {
		return Message{}, false
	}

	if kind == "w" {
		return Message{Key: rest, Owner: owner, IsWanted: true}, true
	}

	digits, rest, _ := strings.Cut(rest, ":")
	since, rest, _ := strings.Cut(rest, ":")
	others, key, isComplete := strings.Cut(rest, ":")
	fence := script.Number(digits)
	if kind != "g" || !isComplete || fence <= 0 {
		return Message{}, false
	}

	grant := core.Grant{Fence: uint64(fence), Server: script.Number(since), IsSubscribed: true}
	if slot, isSharer := strings.CutPrefix(others, "s"); isSharer {
		slot, grant.Others = strings.CutSuffix(slot, "+")
		grant.Slot = int(script.Number(slot))
	} else {
		grant.Others = others != "0"
		grant.LastReservedFence = grant.Fence + tokensPerGrant - 1
	}

	return Message{Key: key, Owner: owner, Grant: grant}, true
}

// tokensPerGrant is how many fencing tokens a handoff reserves, see grantLock in lua/handoff.lua.
const tokensPerGrant = 1 << 16

// cutOwner splits s after the owner, which includes its "lk1:" prefix and trailing colon.
func cutOwner(s string) (owner, rest string, ok bool) {
	after, ok := strings.CutPrefix(s, script.ValueMark)
	i := strings.IndexByte(after, ':')
	if !ok || i < 0 {
		return "", "", false
	}

	i += len(script.ValueMark) + 1
	return s[:i], s[i:], true
}
