package lockproto

import (
	"slices"
	"strconv"
	"strings"
	"sync"

	"github.com/lockkeeper/lockkeeper/internal/lock/core"
	"github.com/lockkeeper/lockkeeper/internal/redis/script"
)

// With Config.FailoverPause, a newly promoted primary temporarily grants no locks. lua/pause.lua detects the failover
// through a pause key, which records the last known server. On Redis Cluster, that key must be in the lock's hash slot.

// IsPauseKey reports whether key is a pause key rather than a lock.
func IsPauseKey(key string) bool { return strings.HasSuffix(key, pauseSuffix) }

// FirstPauseKey returns one of the keys that record the pause. The settings must have a FailoverPause.
func (s *Scripts) FirstPauseKey() string { return s.pause.key(0) }

// pauseSuffix is the suffix of every pause key.
const pauseSuffix = ":lk-server"

// pauseKeys maps hash slots to pause keys. A key has the form {PREFIX7}:lk-server, using the lowest number that hashes to
// the slot.
type pauseKeys struct {
	head      string
	oneServer bool

	mu      sync.Mutex
	numbers map[uint16]int // by slot
	tried   int            // how many numbers have been tried
}

// pauseKeyHead returns the part of a pause key that precedes the number. The resulting key matches the ACL patterns in
// docs/operations/redis-acl.md.
func pauseKeyHead(prefix string) string {
	if strings.ContainsAny(prefix, "{}") {
		return prefix + "{"
	}

	return "{" + prefix
}

func (p *pauseKeys) key(number int) string { return p.head + strconv.Itoa(number) + "}" + pauseSuffix }

// appendTo appends the pause key to a lock's keys. A nil p means that the pause is disabled, and appends nothing.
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
