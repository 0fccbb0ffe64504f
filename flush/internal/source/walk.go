package source

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/bits"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
	"github.com/lockkeeper/lockkeeper/internal/backoff"
	"github.com/lockkeeper/lockkeeper/internal/script"
)

var walkScript = loadScript("walk")

// One request looks at about walkSlots keys, or at fewer if the names that match its glob have more than walkStepBytes.
const (
	walkSlots     = 4500
	walkStepBytes = 512 << 10
)

// maxWalkBytes limits the keys that a walk has found and not yet passed to its function.
const maxWalkBytes = 2 << 20

// A walker sorts the keys that a walk finds by their patterns.
type walker struct {
	indexOf func(key string) int
	visit   func(index int, keys []string, share float64) error

	found [][]string // by index
	bytes int        // of the keys in found
	share float64
}

// WalkRetryDelay returns how long to sleep before an incomplete walk is repeated for a caller that is waiting.
func WalkRetryDelay(took time.Duration) time.Duration {
	const shortest, longest = 200 * time.Millisecond, 5 * time.Second
	return min(max(took, shortest), longest)
}

// KeysKeepMoving is logged after WarnAtWalk consecutive incomplete walks.
const (
	KeysKeepMoving = "keys keep moving between servers, so the scan is repeated until they rest"
	WarnAtWalk     = 3
)

// errDisturbed says that a walk may have missed keys.
var errDisturbed = errors.New("keys have moved between servers during a scan")

// Walk goes through all keys, and calls visit with up to MaxKeys keys of one pattern at a time. indexOf returns
// the index of the pattern that gets a key, or -1. share estimates how much is done, from 0 to 1; it is negative on
// a cluster. Walk may pass a key twice. It misses no key that exists during the whole walk: if a slot moves or another
// server takes over, it calls restart, which may be nil, and begins again, until a walk is undisturbed or ctx ends.
// An error from restart ends the walk, after visit has received every key found so far.
func (r *Redis) Walk(ctx context.Context, patterns []*rows.Pattern, indexOf func(key string) int,
	visit func(index int, keys []string, share float64) error, restart func() error,
) error {
	if err := r.detectLayout(ctx); err != nil {
		return err
	}
	w := &walker{indexOf: indexOf, visit: visit, found: make([][]string, len(patterns))}
	for attempt := 1; ; attempt++ {
		began := time.Now()
		err := r.walkOnce(ctx, patterns, w)
		if err != nil && !errors.Is(err, errDisturbed) {
			return err
		}
		isComplete := err == nil
		if err := w.visitAll(); err != nil || isComplete {
			return err
		}
		if restart != nil {
			if err := restart(); err != nil {
				return err
			}
		}
		if attempt == WarnAtWalk {
			r.job.Log.Warn(KeysKeepMoving)
		}
		if err := backoff.Sleep(ctx, WalkRetryDelay(time.Since(began)), nil); err != nil {
			return r.wrapError(fmt.Errorf("%w: %w", errDisturbed, err))
		}
	}
}

// walkOnce scans each server once. It returns errDisturbed if that may not have been enough.
func (r *Redis) walkOnce(ctx context.Context, patterns []*rows.Pattern, w *walker) error {
	if r.layout.Load() != layoutCluster {
		return r.scanServer(ctx, nil, patterns, w)
	}
	read := r.readFingerprint
	if r.areInOwnSlot(patterns) {
		read = r.readOwnFingerprint
	}
	before := read(ctx)
	check := func() error {
		if !before.isUnchanged(read(ctx)) {
			return errDisturbed
		}
		return ctx.Err() // both fingerprints may be empty for that reason
	}
	if err := r.scanCluster(ctx, globOf(patterns), w); err != nil {
		return err
	}
	if err := check(); err != nil {
		return err
	}
	importers, err := r.findImporters(ctx, before)
	if err != nil || importers == nil {
		return err
	}
	for _, key := range importers {
		if err := r.scanServer(ctx, []string{key}, patterns, w); err != nil {
			return err
		}
	}
	return check()
}

// globOf returns a pattern for SCAN that matches at least the keys of all the patterns.
func globOf(patterns []*rows.Pattern) string {
	literals := patterns[0].Literals
	if len(patterns) > 1 {
		literals = []string{commonStart(patterns, beginningOf), ""}
		if literals[0] == "" {
			literals = []string{"", commonStart(patterns, firstTextOf), ""}
		}
	}
	return strings.Join(lists.Map(literals, script.EscapeGlob), "*")
}

func beginningOf(p *rows.Pattern) string { return p.Literals[0] }

func firstTextOf(p *rows.Pattern) string { return cmp.Or(p.Literals...) }

// commonStart returns what a text of each pattern begins with.
func commonStart(patterns []*rows.Pattern, textOf func(*rows.Pattern) string) string {
	start := textOf(patterns[0])
	for _, p := range patterns[1:] {
		for !strings.HasPrefix(textOf(p), start) {
			start = start[:len(start)-1]
		}
	}
	return start
}

// stepArgs returns the arguments of walk.lua after the cursor. SCAN compares only the beginning of a key: the time for
// the rest would grow with the length of keys that the script does not see, and so can't count.
func stepArgs(patterns []*rows.Pattern) []string {
	start := commonStart(patterns, beginningOf)
	args := []string{script.EscapeGlob(start) + "*", strconv.Itoa(walkSlots), strconv.Itoa(walkStepBytes)}
	var pairs [][]string
	for _, p := range patterns {
		longest := slices.MaxFunc(append([]string{""}, p.Literals[1:]...), func(a, b string) int { return cmp.Compare(len(a), len(b)) })
		if p.Literals[0] == start && longest == "" { // all keys that match the glob are wanted
			return args
		}
		pairs = append(pairs, []string{p.Literals[0], longest})
	}
	slices.SortFunc(pairs, slices.Compare)
	return append(args, slices.Concat(slices.CompactFunc(pairs, slices.Equal)...)...)
}

// addKey notes a key, and passes on the keys of its pattern if there are enough.
func (w *walker) addKey(key string) error {
	i := w.indexOf(key)
	if i < 0 {
		return nil
	}
	w.found[i] = append(w.found[i], key)
	w.bytes += rows.TextSize(key)
	switch {
	case len(w.found[i]) == MaxKeys:
		return w.visitPattern(i)
	case w.bytes > maxWalkBytes:
		return w.visitAll()
	}
	return nil
}

func (w *walker) visitPattern(i int) error {
	keys := w.found[i]
	w.found[i], w.bytes = nil, w.bytes-rows.TextSize(keys...)
	return w.visit(i, keys, w.share)
}

func (w *walker) visitAll() error {
	for i, keys := range w.found {
		if len(keys) > 0 {
			if err := w.visitPattern(i); err != nil {
				return err
			}
		}
	}
	return nil
}

// scanServer goes through the keys of the only server, or of the node to which a key leads.
func (r *Redis) scanServer(ctx context.Context, key []string, patterns []*rows.Pattern, w *walker) error {
	var runID string
	var slots int64
	step := stepArgs(patterns)
	for cursor := "0"; ; {
		v, err := r.EvalList(ctx, walkScript, 5, key, append([]string{cursor}, step...)...)
		if err != nil {
			return err
		}
		server, _ := v[3].(string)
		if cursor != "0" && server != runID {
			return errDisturbed
		}
		runID = server
		cursor, _ = v[0].(string)
		slots += script.Number(v[4])
		switch {
		case key != nil:
		case cursor == "0":
			w.share = 1
		default:
			w.share = min(1, float64(slots)/float64(tableSize(script.Number(v[1]))))
		}
		for _, key := range script.Texts(v[2]) {
			if err := w.addKey(key); err != nil {
				return err
			}
		}
		if cursor == "0" {
			return nil
		}
	}
}

// scanCluster goes through the keys of all primaries. It can't tell how much is left.
func (r *Redis) scanCluster(ctx context.Context, glob string, w *walker) error {
	conn, err := r.clusterConn()
	if err != nil {
		return err
	}
	w.share = -1
	for key, err := range script.Scan(ctx, conn, glob) {
		if err != nil {
			return r.wrapError(err)
		}
		if err := w.addKey(key); err != nil {
			return err
		}
	}
	return nil
}

// tableSize returns how many slots the server's hash table has at least: the next power of two.
func tableSize(keys int64) int64 {
	return int64(1) << bits.Len64(uint64(max(0, keys-1)))
}
