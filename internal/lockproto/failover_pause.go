package lockproto

import (
	"slices"
	"strconv"
	"strings"
	"sync"

	"github.com/lockkeeper/lockkeeper/internal/core"
	"github.com/lockkeeper/lockkeeper/internal/script"
)

// IsPauseKey reports whether a key records a failover pause, and so is no lock.
func IsPauseKey(key string) bool { return strings.HasSuffix(key, pauseSuffix) }

// FirstPauseKey returns one of the keys that record the pause. The settings must have a FailoverPause.
func (s *Scripts) FirstPauseKey() string { return s.pause.key(0) }

// pauseSuffix ends the keys of lua/pause.lua.
const pauseSuffix = ":lk-server"

// pauseKeys finds the keys that lua/pause.lua needs for a Config.FailoverPause, one in each slot.
// Each has the lowest number that puts it there.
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

// appendTo returns the keys of a lock, followed by the pause's key if there is a pause. Otherwise p is nil.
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
