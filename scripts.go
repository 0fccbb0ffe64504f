package lockkeeper

import (
	"embed"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/script"
	"github.com/lockkeeper/lockkeeper/internal/transport"
)

//go:embed lua/*.lua
var luaFiles embed.FS

var (
	renewScript      = script.New(script.Text(luaFiles, "renew"))
	stateScript      = script.New(script.Text(luaFiles, "state"))
	lineScript       = script.New(script.Text(luaFiles, "line"))
	reshareScript    = script.New(script.Text(luaFiles, "reshare"))
	reshareKeyScript = script.New(script.Text(luaFiles, "resharekey"))
	releaseAllScript = script.New(script.Text(luaFiles, "releaseall"))
	holdersScript    = script.New(script.Text(luaFiles, "holders"))
	execScript       = script.New(script.Text(luaFiles, "exec"))
)

// grantScripts are the scripts that write locks and fence counters. Their text contains the settings,
// because another argument would slow down each request.
type grantScripts struct {
	acquire, acquires, release, releases, raise, breaks *script.Script
	share, unshare, transfer, acquireAll                *script.Script

	acquireWhenFull *script.Script // acquire for the worker of a flush, which alone can free the memory of a full server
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
	fill := func(name string) string {
		text := strings.Replace(script.Text(luaFiles, name), whole, part, 1)
		if pause > 0 {
			text = script.WithFlag(text, "allow-cross-slot-keys")
		}
		return strings.ReplaceAll(text, "FENCE_TTL", strconv.FormatInt(fenceTTL.Milliseconds(), 10))
	}
	load := func(name string) *script.Script { return script.New(fill(name)) }
	// Redis 6.2 knows no flags. When it is full, it allows this write, which changes nothing, and then all others of the script.
	const harmlessWrite = "redis.pcall('HDEL', KEYS[4], '')\n"
	return &grantScripts{
		acquire: load("acquire"), acquires: load("acquires"), release: load("release"),
		releases: load("releases"), raise: load("raise"), breaks: load("break"),
		share: load("share"), unshare: load("unshare"), transfer: load("transfer"), acquireAll: load("acquireall"),
		acquireWhenFull: script.New(harmlessWrite + script.WithFlag(fill("acquire"), "allow-oom")),
	}
}

// lockScripts are the scripts of one kind of lock. Each Lock points to its own, so the code that
// acquires and releases needs to know no kinds.
type lockScripts struct {
	acquire, release *transport.Batcher
	keyCount         int // how many of the lock's keys they take
}

// clientScripts are the scripts for the settings of one client.
type clientScripts struct {
	*grantScripts
	mutex, sharer, flushWorker lockScripts
	pauseKeys                  pauseKeys
}

func newClientScripts(t *transport.Transport, cfg *Config) *clientScripts {
	s := &clientScripts{
		grantScripts: defaultScripts,
		pauseKeys:    pauseKeys{enabled: cfg.FailoverPause != 0, head: pauseKeyHead(cfg.Prefix), oneServer: t.Layout().HasOneAddress()},
	}
	if cfg.FenceTTL != DefaultFenceTTL || cfg.FailoverPause != 0 {
		s.grantScripts = loadGrantScripts(cfg.FenceTTL, cfg.FailoverPause, s.pauseKeys.head)
	}
	var acquires, releases *transport.BatchRule
	if cfg.FailoverPause == 0 {
		acquires = &transport.BatchRule{
			Script:  s.acquires,
			Accepts: func(args []string) bool { return args[3] != "0" && len(args) < 6 },
			Fits:    func(a, b []string) bool { return slices.Equal(a[1:3], b[1:3]) && slices.Equal(a[4:], b[4:]) },
			Pack:    packAcquires,
		}
		releases = &transport.BatchRule{
			Script:  s.releases,
			Accepts: func(args []string) bool { return len(args) == 2 && args[1] == "" },
			Fits:    func(_, _ []string) bool { return true },
			Pack:    packReleases,
		}
	}
	s.mutex = lockScripts{acquire: t.NewBatcher(s.acquire, acquires), release: t.NewBatcher(s.release, releases), keyCount: 4}
	s.sharer = lockScripts{acquire: t.NewBatcher(s.share, nil), release: t.NewBatcher(s.unshare, nil), keyCount: 6}
	s.flushWorker = lockScripts{acquire: t.NewBatcher(s.acquireWhenFull, nil), release: t.NewBatcher(s.release, nil), keyCount: 4}
	return s
}

func packAcquires(requests [][]string) []string {
	first := requests[0] // owner, TTL, label, not after, and a place for a caller that waits
	args := append(make([]string, 0, 4+len(requests)), first[1], first[2], first[3], "")
	if len(first) > 4 {
		args[3] = first[4]
	}
	for _, r := range requests {
		args[2] = min(args[2], r[3]) // the earliest: microseconds have 16 digits until the year 2286
		args = append(args, r[0])
	}
	return args
}

func packReleases(requests [][]string) []string {
	args := make([]string, len(requests))
	for i, r := range requests {
		args[i] = r[0]
	}
	return args
}

// millis returns a duration as the scripts take it.
func millis(d time.Duration) string { return strconv.FormatInt(d.Milliseconds(), 10) }
