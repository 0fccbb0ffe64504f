package lockkeeper

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/core"
	"github.com/lockkeeper/lockkeeper/internal/script"
)

// lockScripts are the scripts of one kind of lock. Each Lock points to its own, so the code that
// acquires and releases needs to know no kinds.
type lockScripts struct {
	acquire, release gatherer
	keyCount         int // how many of the lock's keys they take
}

// grantScripts are the scripts that write locks and fence counters. Their text contains the settings,
// because another argument would slow down each request.
type grantScripts struct {
	acquire, acquires, release, releases, raise, breaks *script.Script
	share, unshare, transfer                            *script.Script
}

var defaultScripts = loadGrantScripts(DefaultFenceTTL, 0, "")

// loadGrantScripts fills in the placeholders FENCE_TTL, PAUSE and KEY_HEAD.
func loadGrantScripts(fenceTTL, pause time.Duration, keyHead string) *grantScripts {
	whole, part := script.Text(luaFiles, "pause"), "local paused\n"
	if pause > 0 {
		var escaped []byte
		for _, b := range []byte(keyHead) {
			escaped = fmt.Appendf(escaped, `\%03d`, b)
		}
		part = strings.NewReplacer("PAUSE", strconv.FormatInt(pause.Microseconds(), 10), "KEY_HEAD", string(escaped)).Replace(whole)
	}
	load := func(name string) *script.Script {
		text := strings.Replace(script.Text(luaFiles, name), whole, part, 1)
		if pause > 0 {
			text = script.WithFlag(text, "allow-cross-slot-keys")
		}
		return script.New(strings.ReplaceAll(text, "FENCE_TTL", strconv.FormatInt(fenceTTL.Milliseconds(), 10)))
	}
	return &grantScripts{
		acquire: load("acquire"), acquires: load("acquires"), release: load("release"),
		releases: load("releases"), raise: load("raise"), breaks: load("break"),
		share: load("share"), unshare: load("unshare"), transfer: load("transfer"),
	}
}

// prepareScripts sets up the scripts for the client's settings.
func (c *Client) prepareScripts() {
	conn, ok := c.conn.(OneServer)
	oneServer := ok && conn.OneServer()
	c.pauseKeys = pauseKeys{enabled: c.cfg.FailoverPause != 0, head: pauseKeyHead(c.cfg.Prefix), oneServer: oneServer}
	scripts := defaultScripts
	if c.cfg.FenceTTL != DefaultFenceTTL || c.cfg.FailoverPause != 0 {
		scripts = loadGrantScripts(c.cfg.FenceTTL, c.cfg.FailoverPause, c.pauseKeys.head)
	}
	c.grantScripts = scripts
	c.sharerScripts = lockScripts{acquire: gatherer{c: c, one: scripts.share}, release: gatherer{c: c, one: scripts.unshare}, keyCount: 6}
	c.adoptScripts = gatherer{c: c, one: scripts.transfer}
	c.mutexScripts.keyCount = 4
	enabled := oneServer && c.cfg.FailoverPause == 0
	c.mutexScripts.acquire = gatherer{
		c: c, enabled: enabled, one: scripts.acquire, many: scripts.acquires,
		isCommon: func(args []string) bool { return args[3] != "0" && len(args) < 6 },
		fits:     func(a, b []string) bool { return slices.Equal(a[1:3], b[1:3]) && slices.Equal(a[4:], b[4:]) },
		pack:     packAcquires,
	}
	c.mutexScripts.release = gatherer{
		c: c, enabled: enabled, one: scripts.release, many: scripts.releases,
		isCommon: func(args []string) bool { return len(args) == 2 && args[1] == "" },
		fits:     func(_, _ []string) bool { return true },
		pack:     packReleases,
	}
}

func packAcquires(requests []*gathered) []string {
	first := requests[0].args // owner, TTL, label, not after, and a place for a caller that waits
	args := append(make([]string, 0, 4+len(requests)), first[1], first[2], first[3], "")
	if len(first) > 4 {
		args[3] = first[4]
	}
	for _, r := range requests {
		args[2] = min(args[2], r.args[3]) // the earliest: microseconds have 16 digits until the year 2286
		args = append(args, r.args[0])
	}
	return args
}

func packReleases(requests []*gathered) []string {
	args := make([]string, len(requests))
	for i, r := range requests {
		args[i] = r.args[0]
	}
	return args
}

// pauseSuffix ends the keys of lua/pause.lua.
const pauseSuffix = ":lk-server"

// pauseKeys finds the keys that lua/pause.lua needs for a Config.FailoverPause, one in each slot.
// Each has the lowest number that puts it there.
type pauseKeys struct {
	enabled   bool
	head      string
	oneServer bool

	mu      sync.Mutex
	numbers map[uint16]int // by slot
	tried   int            // how many numbers have been tried
}

// pauseKeyHead returns the text before the number, which ends a hash tag. The key matches the patterns
// that docs/PROTOCOL.md lists for the prefix.
func pauseKeyHead(prefix string) string {
	if strings.ContainsAny(prefix, "{}") {
		return prefix + "{"
	}
	return "{" + prefix
}

func (p *pauseKeys) key(number int) string { return p.head + strconv.Itoa(number) + "}" + pauseSuffix }

// appendTo returns the keys of a lock, followed by the pause's key if there is a pause.
func (p *pauseKeys) appendTo(keys []string) []string {
	if !p.enabled {
		return keys
	}
	number := 0
	if !p.oneServer && core.HashTag(p.head) == "" { // a tag in the prefix puts all keys in one slot
		number = p.numberFor(core.Slot(keys[0]))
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
		hit := core.Slot(p.key(p.tried))
		if _, found := p.numbers[hit]; !found {
			p.numbers[hit] = p.tried
		}
	}
}

// checkPause returns an error for an invalid FailoverPause.
func checkPause(pause, ttl time.Duration) error {
	switch {
	case pause == 0:
		return nil
	case pause < ttl:
		return invalidf("failover pause %s: it must be at least the TTL (%s), because a lock that the server has lost may be in use for so long", pause, ttl)
	case pause%time.Millisecond != 0:
		return invalidf("failover pause %s: it must be in whole milliseconds", pause)
	}
	return nil
}
