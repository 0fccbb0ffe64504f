package flush

import (
	"maps"
	"slices"
	"strings"
	"testing"
)

// A flaw is a mistake that is planted in a script, a producer or the database. "" means no mistake.
type flaw string

// nextCount is Lua for a version that starts again at 1 after an acknowledgement.
const nextCount = "string.match(redis.call('HGET', 'lockkeeper:flush:{sim}:versions', key) or '0', '%d+') + 1"

// scriptFlaws are the flaws that replace a piece of Lua, in each of the scripts that are named.
var scriptFlaws = map[flaw][]struct{ script, old, with string }{
	"marks are taken away before the write": {{"page", "unpack(keys))",
		"unpack(keys)) redis.call('HDEL', KEYS[2], unpack(keys)) redis.call('ZREM', KEYS[1], unpack(keys))"}},
	"the cursor of a stream is advanced before the commit": {{"entries", "list[#list + 1] = some[i]",
		"list[#list + 1] = some[i] redis.call('HSET', KEYS[1], key, some[i][1])"}},
	"a counter of each key in place of a unique version": {
		{"mark", "version .. 'U'", nextCount + " .. 'U'"}, {"mark", "version .. 'D'", nextCount + " - 1 .. 'D'"},
		{"intake", "version ..", nextCount + " .."}, {"touch", "version ..", nextCount + " .."},
		{"digest", "version ..", nextCount + " .."}, {"written", "version ..", nextCount + " .."},
	},
	"an acknowledgement does not compare versions":         {{"ack", "(versions[i] or '') ~= version", "false"}},
	"marks are put aside without comparing versions":       {{"hold", "== ARGV[i + 1]", ""}},
	"only a scan stores digests":                           {{"written", "for i = 2, #ARGV", "for i = 2, 0"}},
	"a scan relies on a mark whose value is being written": {{"digest", "mark and '?' .. seen or seen", "seen"}},
}

// plantIn returns the source of a script with this flaw.
func (f flaw) plantIn(name, source string) string {
	for _, edit := range scriptFlaws[f] {
		if edit.script == name {
			source = strings.Replace(source, edit.old, edit.with, 1)
		}
	}
	return source
}

// TestSimulationFindsFlaws plants one flaw at a time. The simulator has to find it within a number of schedules.
func TestSimulationFindsFlaws(t *testing.T) {
	t.Parallel()
	flaws := []flaw{noFence, fenceBefore, replyBeforeCommit, intakeNotAtomic, markNotAtomic, forgetsClaim}
	for _, f := range append(flaws, slices.Sorted(maps.Keys(scriptFlaws))...) {
		t.Run(string(f), func(t *testing.T) {
			for _, edit := range scriptFlaws[f] {
				if strings.Count(luaSources()[edit.script], edit.old) != 1 {
					t.Fatalf("%s.lua must have %q exactly once", edit.script, edit.old)
				}
			}
			w := simulate(t, 1, 10_000, f, make(census))
			if w == nil || strings.HasPrefix(w.failure, brokenScript) {
				t.Fatal("not found:", w)
			}
			t.Logf("seed %d: %s", w.seed, w.failure)
		})
	}
}
