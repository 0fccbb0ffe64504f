package flush

import (
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/lockkeeper/lockkeeper/internal/test/testcost"
)

// A flaw is a mistake that is planted in a script, a producer or the database. "" means no mistake.
type flaw string

// nextCount is Lua for a version that starts again at 1 after an acknowledgement.
const nextCount = "string.match(redis.call('HGET', 'lockkeeper:flush:{sim}:versions', key) or '0', '%d+') + 1"

// These flaws of scripts have names, because newWorld chooses worlds for them.
const (
	countedVersions flaw = "a counter of each key in place of a unique version"
	onlyScanDigests flaw = "only a scan stores digests"
	scanTrustsMark  flaw = "a scan relies on a mark whose value is being written"
)

// scriptFlaws are the flaws that replace a piece of Lua, in each of the scripts that are named.
var scriptFlaws = map[flaw][]scriptEdit{
	"marks are taken away before the write": {{"page", "unpack(dataKeys))",
		"unpack(dataKeys)) redis.call('HDEL', versionsKey, unpack(dataKeys)) redis.call('ZREM', marksKey, unpack(dataKeys))"}},
	"the cursor of a stream is advanced before the commit": {{"entries", "list[#list + 1] = page[i]",
		"list[#list + 1] = page[i] redis.call('HSET', KEYS[1], key, page[i][1])"}},
	countedVersions: {
		{"mark", "version .. 'U'", nextCount + " .. 'U'"}, {"mark", "version .. 'D'", nextCount + " - 1 .. 'D'"},
		{"intake", "number ..", nextCount + " .."}, {"touch", "number ..", nextCount + " .."},
		{"digest", "number ..", nextCount + " .."}, {"written", "number ..", nextCount + " .."},
	},
	"an acknowledgement does not compare versions":   {{"ack", "(versions[i] or '') ~= versionRead", "false"}},
	"marks are put aside without comparing versions": {{"hold", "== versionRead", ""}},
	onlyScanDigests: {{"written", "for i = FIRST_DIGEST, #ARGV", "for i = FIRST_DIGEST, 0"}},
	scanTrustsMark:  {{"digest", "version and UNCONFIRMED .. scanned or scanned", "scanned"}},
}

type scriptEdit struct{ script, old, with string }

// takeScriptFlaws are those for schedules with takeMappings.
var takeScriptFlaws = map[flaw][]scriptEdit{
	noNewestCheck: {{"take", "if not knowsNewest then", "if false then"}},
	noParcel:      {{"take", "batchID, encoded,", "batchID, 'list -1\\n',"}},
	keepsAmount:   {{"take", "{'SET', key, 0, 'KEEPTTL'}", "{'EXISTS', key}"}},
	losesTTL:      {{"take", ", 'KEEPTTL'}", "}"}},
	trimsAll:      {{"take", "if id and (not oldestID", "if id and group.name == OWN_GROUP and (not oldestID"}},
	skipsPending:  {{"take", "if not readsPending then", "if former and isBefore(stream.cursor, former.lastID) then stream.cursor = former.lastID end if true then"}},
	dropWithoutID: {{"parcels", "local committedAt =", "if committedID ~= '' then committedID = string.match(ids, '%S+$') end local committedAt ="}},
}

func (f flaw) edits() []scriptEdit { return slices.Concat(scriptFlaws[f], takeScriptFlaws[f]) }

// plantIn returns the source of a script with this flaw.
func (f flaw) plantIn(name, source string) string {
	for _, edit := range f.edits() {
		if edit.script == name {
			source = strings.Replace(source, edit.old, edit.with, 1)
		}
	}
	return source
}

// TestSimulationFindsFlaws plants one flaw at a time. The simulator has to find it within a number of schedules.
func TestSimulationFindsFlaws(t *testing.T) {
	testcost.Bulk(t)
	t.Parallel()
	flaws := []flaw{noFence, fenceBefore, replyBeforeCommit, intakeNotAtomic, markNotAtomic, forgetsClaim}
	for _, f := range append(flaws, slices.Sorted(maps.Keys(scriptFlaws))...) {
		t.Run(string(f), func(t *testing.T) { findFlaw(t, newWorld, f, "") })
	}
}

// findFlaw runs schedules until the failure of one begins with harm.
func findFlaw(t *testing.T, newWorld func(uint64, flaw) *world, f flaw, harm string) {
	for _, edit := range f.edits() {
		if strings.Count(luaSources()[edit.script], edit.old) != 1 {
			t.Fatalf("%s.lua must have %q exactly once", edit.script, edit.old)
		}
	}
	for seed := uint64(1); ; {
		w := simulate(t, newWorld, seed, 10_000-int(seed), f, make(census))
		if w == nil || strings.HasPrefix(w.failure, brokenScript) {
			t.Fatal("not found:", w)
		}
		if seed = w.seed + 1; strings.HasPrefix(w.failure, harm) {
			t.Logf("seed %d: %s", w.seed, w.failure)
			return
		}
	}
}
