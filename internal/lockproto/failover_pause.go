package lockproto

import (
	"slices"
	"strconv"
	"strings"
	"sync"

	"github.com/lockkeeper/lockkeeper/internal/core"
	"github.com/lockkeeper/lockkeeper/internal/script"
)

// With Config.FailoverPause, a server that has just taken over grants no lock for a while. lua/pause.lua notices the
// change by a key that records the last server. On a cluster, that key has to be in the slot of the lock.

// IsPauseKey reports whether a key records a failover pause, and so is no lock.
func IsPauseKey(key string) bool { return strings.HasSuffix(key, pauseSuffix) }

// FirstPauseKey returns one of the keys that record the pause. The settings must have a FailoverPause.
func (s *Scripts) FirstPauseKey() string { return s.pause.key(0) }

// pauseSuffix ends the keys of lua/pause.lua.
const pauseSuffix = ":lk-server"

// pauseKeys finds that key for each slot. Its name is like {PREFIX7}:lk-server, with the lowest number that hashes to the
// slot.
type pauseKeys struct {
	head      string
	oneServer bool

	mu      sync.Mutex
	numbers map[uint16]int // by slot
	tried   int            // how many numbers have been tried
}

// pauseKeyHead returns the text before the number, which ends a hash tag. The key matches the patterns
// that docs/operations/redis.md#rights lists for the prefix.
func pauseKeyHead(prefix string) string {
	if strings.ContainsAny(prefix, "{}") {
		return prefix + "{"
	}
	return "{" + prefix
}

func (p *pauseKeys) key(number int) string { return p.head + strconv.Itoa(number) + "}" + pauseSuffix }

// appendTo returns the keys of a lock, followed by the pause's key. If p is nil, there is no pause, and it adds nothing.
func (p *pauseKeys) appendTo(keys []string) []string {
	if p == nil {
		return keys
	}
	number := 0
	if !p.oneServer && core.HashTag(p.head) == "" { // a tag in the prefix puts all keys in one slot
		number = p.numberFor(script.Slot(keys[0]))
	}
	return append(slices.Clip(keys), p.key(number))
}

func (p *pauseKeys) numberFor(slot uint16) int {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.numbers == nil {
		p.numbers = make(map[uint16]int)
	}
	for ; ; p.tried++ {
		if number, found := p.numbers[slot]; found {
			return number
		}
		hit := script.Slot(p.key(p.tried))
		if _, found := p.numbers[hit]; !found {
			p.numbers[hit] = p.tried
		}
	}
}
