package main

import (
	"encoding/json"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/lab/rig"
)

// A job may have any number of mappings. The cases use 20, one of which is paused.
const mappings = 20

const version = micros + "U" // of a mark

var flushKeys = flush.KeysOf("", "bench")

func dataKey(i int) string { return "player:" + strconv.Itoa(1_000_000+i) }

// perKey returns first, followed by n data keys with the after arguments behind each.
func perKey(first []string, n int, after ...string) []string {
	return gather(first, n, func(i int) []string { return append([]string{dataKey(i)}, after...) })
}

// aside returns the sorted sets for marks that can't be flushed now.
func aside() []string {
	return gather([]string{flushKeys.Waiting}, mappings, func(i int) []string { return []string{flushKeys.Held("table_" + strconv.Itoa(i))} })
}

// marks returns commands that make n keys dirty, and put others aside.
func marks(n int) [][]string {
	all := [][]string{{"SET", flushKeys.Epoch, "7"}, dirty(flushKeys.Dirty, n), perKey([]string{"HSET", flushKeys.Versions}, n, version)}
	for _, set := range aside()[:2] {
		all = append(all, []string{"ZADD", set, micros, "another"})
	}

	return all
}

func dirty(set string, n int) []string {
	return gather([]string{"ZADD", set}, n, func(i int) []string { return []string{strconv.Itoa(1 + i), dataKey(i)} })
}

// why is the entry of a parked key, with the reason.
var why = `{"table":"player","column":"name","reason":"` + strings.Repeat("r", 200) + `","version":"` + version + `"}`

func park(n int) []string {
	return perKey([]string{"HSET", flushKeys.Parked}, n, "1 "+micros+" "+micros+" "+why)
}

func flushCases(l *limits) []benchCase {
	return slices.Concat(batchCases(l), ackCases(l), chunkCases(l), walkCases(l), jobCases(), singleCases(l), manyCases(l), streamCases(l),
		ledgerCases(l), inspectCases(l), restoreCases(l), itemCases(l), takeCases(l))
}

// batchCases returns the cases for the marks of one batch.
func batchCases(l *limits) []benchCase {
	batch, intake, marked, k := l.of("flush", "MaxBatch"), l.of(ledgerDir, "maxIntakeKeys"), l.of(ledgerDir, "maxAckMarks"), &flushKeys
	return []benchCase{
		{script: ledgerDir + "/lua/page.lua", what: rig.Thousands(batch) + " keys behind as many that are being written", fill: marks(2 * batch),
			keys: append([]string{k.Dirty, k.Versions, k.Changed, k.Deleted, k.Parked, k.Control}, aside()...),
			args: []string{strconv.Itoa(batch), strconv.Itoa(batch)}, wantPrefix: "[1"},
		{script: ledgerDir + "/lua/intake.lua", what: rig.Thousands(intake) + " deleted keys, and half as many changed ones",
			fill: [][]string{perKey([]string{"SADD", k.Deleted}, intake), append([]string{"SADD", k.Changed}, perKey(nil, 2*intake)[intake:]...)},
			keys: []string{k.Dirty, k.Versions, k.Clock, k.Changed, k.Deleted}, args: []string{strconv.Itoa(intake)}, wantPrefix: strconv.Itoa(intake + intake/2)},
		{script: ledgerDir + "/lua/put_marks_aside.lua", what: rig.Thousands(marked) + " keys", fill: marks(batch), keys: []string{k.Epoch, k.Dirty, k.Versions, k.Waiting},
			args: perKey([]string{"7"}, marked, version, version[:len(version)-1]), wantPrefix: strconv.Itoa(marked)},
		{script: ledgerDir + "/lua/advance.lua", what: rig.Thousands(marked) + " streams", fill: marks(1), keys: []string{k.Epoch, k.Cursors, k.Control},
			args: perKey([]string{"7", "1"}, marked, "", "1796078002000-1"), wantPrefix: "1"},
		{script: ledgerDir + "/lua/position.lua", what: "one server", keys: []string{k.Control}, args: []string{"0", "0", "7", "0", ""}, wantPrefix: "["},
	}
}

// ackCases returns the cases that acknowledge a part of a batch. While any key is parked, the request also
// names the entries of streams. These take longest beside 512 dirty keys, because Redis stores a hash of up
// to 512 fields as a list.
func ackCases(l *limits) []benchCase {
	marked, k := l.of(ledgerDir, "maxAckMarks"), &flushKeys
	ack := func(what string, dirty int, args []string, want string) benchCase {
		return benchCase{script: ledgerDir + "/lua/ack.lua", what: what, fill: append(marks(dirty), park(1)),
			keys: append([]string{k.Epoch, k.Dirty, k.Versions, k.Parked, k.Control}, aside()...), args: append([]string{"7", micros, "1"}, args...), wantPrefix: want}
	}
	names := gather(nil, marked, func(i int) []string { return []string{fmt.Sprint("events:1 entry 1796078002000-", i), "", ""} })
	return []benchCase{
		ack(rig.Thousands(marked)+" keys", marked, perKey(nil, marked, version, ""), fmt.Sprintf("[%d 0 0]", marked)),
		ack(rig.Thousands(marked)+" keys that can't be written", marked, perKey(nil, marked, version, why), fmt.Sprintf("[0 %d 0]", marked)),
		ack(rig.Thousands(marked)+" entries of streams, while a key is parked", 512, names, fmt.Sprintf("[%d 0 0]", marked)),
	}
}

// chunkCases returns the cases that handle a part of many keys.
func chunkCases(l *limits) []benchCase {
	chunk, k := l.of(sourceDir, "MaxKeys"), &flushKeys
	bulk, keys := l.of(sourceDir, "MaxBulkKeys"), rig.Thousands(chunk)+" keys"
	data := func(n int) [][]string { return [][]string{perKey([]string{"MSET"}, n, "x")} }
	parked := [][]string{park(1 << 12)}
	digests := perKey([]string{"HSET", k.Digests("player")}, bulk, digest)
	digestKeys := []string{k.Dirty, k.Versions, k.Clock, k.Digests("player")}
	return []benchCase{
		{script: ledgerDir + "/lua/bring_marks_back.lua", what: keys, fill: [][]string{dirty(k.Waiting, 10*chunk)}, keys: []string{k.Dirty, k.Waiting},
			args: []string{strconv.Itoa(chunk)}, wantPrefix: strconv.Itoa(9 * chunk)},
		{script: ledgerDir + "/lua/touch.lua", what: rig.Thousands(bulk) + " keys that have gone", fill: [][]string{digests},
			keys: perKey(digestKeys, bulk), args: slices.Repeat([]string{"D"}, bulk), wantPrefix: strconv.Itoa(bulk)},
		{script: ledgerDir + "/lua/marked.lua", what: rig.Thousands(bulk) + " keys", fill: data(bulk),
			keys: perKey([]string{k.Dirty, k.Versions, k.Parked, k.Changed, k.Deleted}, bulk), wantPrefix: "[1 1"},
		{script: ledgerDir + "/lua/exists.lua", what: rig.Thousands(bulk) + " keys", fill: data(bulk), keys: perKey(nil, bulk), wantPrefix: "[1 1"},
		{script: ledgerDir + "/lua/present.lua", what: "one field", fill: createKeys("HSET", 1, []string{"name", "Ann"}),
			keys: perKey(nil, 1), args: []string{"name"}, wantPrefix: "1"},
		{script: ledgerDir + "/lua/rewind.lua", what: rig.Thousands(chunk) + " streams", fill: [][]string{perKey([]string{"HSET", k.Cursors}, chunk, "1796078002000-1")},
			keys: []string{k.Cursors}, args: perKey(nil, chunk, "0-0"), wantPrefix: strconv.Itoa(chunk)},
		{script: sourceDir + "/lua/fields.lua", what: rig.Thousands(chunk) + " slots of a full table of parked keys", fill: parked,
			keys: []string{k.Parked}, args: []string{"0", strconv.Itoa(chunk)}, wantPrefix: "["},
		{script: ledgerDir + "/lua/pick.lua", what: rig.Thousands(chunk) + " parked keys to forget", fill: parked,
			keys: []string{k.Parked}, args: append([]string{"drop"}, park(chunk)[2:]...), wantPrefix: strconv.Itoa(chunk)},
	}
}

// walkCases returns the cases for one step through a full table of keys.
func walkCases(l *limits) []benchCase {
	slots := l.of(sourceDir, "walkStepKeys")
	step := func(what, ending, glob string, pairs []string) benchCase {
		fill := gather([]string{"MSET"}, 1<<14, func(i int) []string { return []string{dataKey(i) + ending, "x"} })
		args := append([]string{"0", glob, strconv.Itoa(slots), strconv.Itoa(l.of(sourceDir, "walkStepBytes"))}, pairs...)
		return benchCase{script: sourceDir + "/lua/walk.lua", what: what, fill: [][]string{fill}, args: args, wantPrefix: "["}
	}
	patterns := gather([]string{"player:", ""}, 19, func(i int) []string { return []string{"counter" + strconv.Itoa(i) + ":", ":views"} })
	return []benchCase{
		step(rig.Thousands(slots)+" keys that do not match", "", "views:*", nil),
		step(rig.Thousands(slots)+" keys that all match", "", "player:*", nil),
		step(rig.Thousands(slots)+" keys that all match one of 20 patterns", "", "*", patterns),
		step("matching keys of 1 KiB", strings.Repeat("x", 1<<10), "player:*", nil),
	}
}

// jobCases returns the cases for one key, and for data that a job has only once.
func jobCases() []benchCase {
	k := &flushKeys
	says, err := json.Marshal(flush.Member{Label: label, Trouble: why, Scans: slices.Repeat([]flush.ScanResult{{Table: "player", Keys: 1_000_000}}, mappings)})
	if err != nil {
		panic(err) // a Member can always be encoded
	}

	members := gather([]string{"HSET", k.Members}, processes, func(i int) []string { return []string{strconv.Itoa(i), forever + " " + string(says)} })
	plain := [][]string{{"HGETALL", k.Members}}
	many := fmt.Sprintf("%d processes with %d mappings", processes, mappings)
	value := [][]string{{"SET", "greeting", mebibyte}}
	return []benchCase{
		{script: "flush/lua/mark.lua", what: "SET of 1 MiB", keys: k.Mark("greeting"), args: []string{"U", "SET", mebibyte}, wantPrefix: "OK", plain: value},
		{script: "flush/lua/mark.lua", what: "GETDEL of 1 MiB", fill: value, keys: k.Mark("greeting"), args: []string{"D", "GETDEL"}, wantPrefix: "xxx",
			plain: [][]string{{"GETDEL", "greeting"}}},
		{script: lockDir + "/lua/acquire_when_full.lua", what: "a free worker lock", keys: []string{"lock", "fence", "line", "places"},
			args: []string{"lk1:" + owner(0) + ":", "10000", label, "0"}, wantPrefix: "1"},
		{script: ledgerDir + "/lua/epoch.lua", what: "one epoch", keys: []string{k.Epoch}, args: []string{"7"}, wantPrefix: "1"},
		{script: ledgerDir + "/lua/member.lua", what: many, fill: [][]string{members}, keys: []string{k.Members},
			args: []string{"me", string(says), forever}, wantPrefix: "[1", plain: plain},
		{script: ledgerDir + "/lua/status.lua", what: many, fill: append(marks(1), members),
			keys: append([]string{k.Dirty, k.Parked, k.Epoch, k.Changed, k.Deleted, k.Control, k.Members, k.Versions}, aside()...), wantPrefix: "[1", plain: plain},
	}
}
