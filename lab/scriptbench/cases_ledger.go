package main

import (
	"slices"
	"strconv"

	"github.com/lockkeeper/lockkeeper/lab/rig"
)

const (
	ledgerDir = "flush/internal/ledger"
	lockDir   = "internal/lockproto"
	digest    = "0123456789abcdef0123"
)

// ledgerCases returns the cases for a job's own records.
func ledgerCases(l *limits) []benchCase {
	chunk, k := l.of(sourceDir, "MaxBulkKeys"), &flushKeys
	few := l.of(sourceDir, "MaxKeys")
	keys, all := rig.Thousands(chunk)+" keys", strconv.Itoa(chunk)
	digestKeys := []string{k.Dirty, k.Versions, k.Clock, k.Digests("player"), k.Epoch}
	scanned := slices.Clip(append(marks(chunk), perKey([]string{"HSET", k.Digests("player")}, chunk, "?3210fedcba9876543210")))
	pauses := gather(nil, mappings, func(i int) []string { return []string{"pause:table_" + strconv.Itoa(i), why} })
	return []benchCase{
		{script: ledgerDir + "/lua/poll.lua", what: "a job with " + rig.Thousands(mappings) + " pauses", keys: []string{k.Control},
			fill: [][]string{append([]string{"HSET", k.Control}, pauses...)}, want: "[pause:"},
		{script: ledgerDir + "/lua/control.lua", what: "a change that expects " + rig.Thousands(mappings) + " pauses", keys: []string{k.Control},
			fill: [][]string{append([]string{"HSET", k.Control}, pauses...)},
			args: slices.Concat([]string{strconv.Itoa(len(pauses))}, pauses, []string{"pause", why}), want: "[1"},
		{script: ledgerDir + "/lua/oldest.lua", what: keys + " that are marked", fill: marks(chunk), keys: []string{k.Clock, k.Dirty},
			args: []string{"9000000000000000", all}, want: "[9000000000000000 [" + all},
		{script: ledgerDir + "/lua/newest.lua", what: "a stream", fill: [][]string{{"XADD", "log", "7-1", "n", "1"}}, keys: []string{"log"}, want: "7-1"},
		{script: ledgerDir + "/lua/canary_key.lua", what: "one witness", keys: []string{"lk-witness"}, fill: [][]string{{"SET", "lk-witness", "lost"}},
			args: []string{"kept", "lost"}, want: "lost"},
		{script: ledgerDir + "/lua/digest.lua", what: rig.Thousands(few) + " keys that are new", keys: digestKeys[:4],
			args: perKey(nil, few, digest), want: strconv.Itoa(few)},
		{script: ledgerDir + "/lua/digest.lua", what: rig.Thousands(few) + " keys that are marked and have changed again", fill: scanned,
			keys: digestKeys[:4], args: perKey(nil, few, digest), want: strconv.Itoa(few)},
		{script: ledgerDir + "/lua/reported.lua", what: keys + " that are marked and gone", fill: scanned,
			keys: perKey(slices.Clone(digestKeys[:4]), chunk), args: []string{"mark"}, want: "[" + all},
		{script: ledgerDir + "/lua/written.lua", what: keys + " for which a scan has seen other values", fill: scanned, keys: digestKeys,
			args: perKey([]string{"7"}, chunk, version, digest), want: all},
		{script: ledgerDir + "/lua/deletes.lua", what: keys + " in the set deleted, beside 512 marks",
			fill: append(marks(512), perKey([]string{"SADD", k.Deleted}, chunk)), keys: []string{k.Versions, k.Deleted}, args: perKey(nil, chunk), want: "[1 1"},
		{script: ledgerDir + "/lua/forget.lua", what: keys + " that are marked, scanned and parked",
			fill: append(scanned, park(chunk), perKey([]string{"SADD", k.Changed}, chunk), perKey([]string{"SADD", k.Deleted}, chunk)),
			keys: []string{k.Versions, k.Parked, k.Digests("player"), k.Changed, k.Deleted, k.Dirty, k.Waiting, k.Held("player")},
			args: perKey(nil, chunk), want: "1"},
	}
}
