package main

import (
	"slices"
	"strconv"
	"strings"

	"github.com/lockkeeper/lockkeeper/lab/rig"
)

// hugeHash has 1,000,000 fields. It takes seconds to make, so it stays on the server between the cases.
const (
	hugeHash       = "views"
	createHugeHash = "for i = 1000000, 1999999 do redis.call('HSET', KEYS[1], 'player:' .. i, 1) end return 1"
)

// itemCases returns the cases that read a page of a key, and that take it.
func itemCases(l *limits) (cases []benchCase) {
	chunk := l.of(sourceDir, "MaxItems")
	limits, kibibyte := []string{strconv.Itoa(chunk), strconv.Itoa(l.of(sourceDir, "MaxScriptBytes"))}, strings.Repeat("x", 1<<10)
	names := perKey([]string{strconv.Itoa(chunk)}, chunk)
	elements := func(n int, text string) []string { return slices.Repeat([]string{text}, n) }
	push := func(texts ...[]string) []string { return append([]string{"RPUSH", "key"}, slices.Concat(texts...)...) }
	for _, c := range []struct {
		what, keyType, kind string
		fill, picks         []string
	}{
		{"a hash of 1,000,000 fields", "hash", "field", perKey([]string{"HSET", hugeHash}, chunk, "1"), names},
		{"a hash with fields of 1 KiB", "hash", "field", perKey([]string{"HSET", "key"}, chunk, kibibyte), names},
		{"a hash with fields of 1 MiB", "hash", "field", perKey([]string{"HSET", "key"}, 8, mebibyte), names},
		{"a large set", "set", "set", perKey([]string{"SADD", "key"}, 10*chunk), names},
		{"a large sorted set", "zset", "zset", dirty("key", 10*chunk), names},
		{"a long list", "list", "list", push(perKey(nil, 10*chunk)), []string{"left"}},
		{"a list with elements of 1 KiB", "list", "list", push(elements(chunk, kibibyte)), []string{"left"}},
		{"a list with elements of 1 MiB", "list", "list", push(elements(8, mebibyte)), []string{"left"}},
		{"a list with 4 elements of 1 MiB after 7 small ones", "list", "list", push(elements(7, "x"), elements(4, mebibyte)), []string{"left"}},
	} {
		key, fill := c.fill[1], [][]string{c.fill}
		cases = append(cases,
			benchCase{script: sourceDir + "/lua/items.lua", what: "a page of " + c.what, fill: fill, huge: key == hugeHash,
				keys: []string{key}, args: slices.Concat([]string{c.keyType}, limits, []string{"0"}), wantPrefix: "[[" + c.keyType + " "},
			benchCase{script: ledgerDir + "/lua/take.lua", what: "a parcel from " + c.what, fill: fill, huge: key == hugeHash,
				keys: []string{"parcels", key}, args: slices.Concat([]string{"0", "1", c.kind}, limits, c.picks), wantPrefix: "[" + c.kind + " "})
	}

	return cases
}

// takeCases returns the cases with many keys, and those for parcels.
func takeCases(l *limits) []benchCase {
	chunk, bytes, parcels := l.of(sourceDir, "MaxBulkKeys"), l.of(sourceDir, "MaxScriptBytes"), []string{"parcels"}
	items, few := strconv.Itoa(l.of(sourceDir, "MaxItems")), l.of(sourceDir, "MaxKeys")
	take := func(what, kind string, fill [][]string, args ...string) benchCase {
		return benchCase{script: ledgerDir + "/lua/take.lua", what: what, fill: fill, keys: perKey(parcels, len(fill)),
			args: append([]string{"0", "1", kind, items, strconv.Itoa(bytes)}, args...), wantPrefix: "[" + strings.Fields(kind)[0] + " "}
	}
	numbers := func(n int) []string { return gather(nil, n, func(i int) []string { return []string{strconv.Itoa(i)} }) }
	hashes := func(fields int) [][]string {
		return createKeys("HSET", chunk, gather(nil, fields, func(i int) []string { return []string{strconv.Itoa(i), "1"} }))
	}
	stream := slices.Repeat([][]string{{"XADD", "key", "*", "user", "4711", "action", "view", "page", "/articles/17"}}, 3*chunk)
	steps := l.of("flush/internal/take", "maxTakeSteps")
	chain := gather([]string{"HSET", "parcels", "ids", strings.Join(numbers(steps+1), " ")}, steps,
		func(i int) []string { return []string{strconv.Itoa(1 + i), strings.Repeat("x", bytes)} })
	return []benchCase{
		take(rig.Thousands(chunk)+" strings", "string", createKeys("SET", chunk, []string{"17"})),
		take("a string of 1 MiB", "string", createKeys("SET", 2, []string{mebibyte})),
		take(rig.Thousands(chunk)+" hashes of 3 fields", "hash", hashes(3), append([]string{"1"}, numbers(3)...)...),
		take(rig.Thousands(chunk)+" hashes of 50 fields", "hash", hashes(50), append([]string{"1"}, numbers(50)...)...),
		take(rig.Thousands(chunk)+" lists of one element", "list", createKeys("RPUSH", chunk, []string{"x"}), "left"),
		take(rig.Thousands(chunk)+" strings that stay", "string keep", createKeys("SET", chunk, []string{"17"})),
		take(rig.Thousands(chunk)+" hashes of 50 counters that stay", "hash keep", hashes(50), append([]string{"1"}, numbers(50)...)...),
		take(rig.Thousands(chunk)+" streams of one entry", "stream", createKeys("XADD", chunk, []string{"*", "f", "v"}), ""),
		{script: ledgerDir + "/lua/take.lua", what: "a long stream", fill: stream, keys: []string{"parcels", "key"},
			args: []string{"0", "1", "stream", items, strconv.Itoa(bytes), ""}, wantPrefix: "[stream "},
		{script: ledgerDir + "/lua/untaken.lua", what: "a long stream", fill: stream, keys: []string{"key"},
			args: []string{"", "", strconv.Itoa(few), strconv.Itoa(bytes)}, wantPrefix: "[ "},
		{script: ledgerDir + "/lua/listed.lua", what: rig.Thousands(few) + " members", fill: [][]string{perKey([]string{"SADD", "key"}, few)},
			keys: []string{"listed", "key"}, args: perKey(perKey([]string{"stage", "token", strconv.Itoa(few)}, few), few), wantPrefix: "[]"},
		{script: ledgerDir + "/lua/noted.lua", what: rig.Thousands(chunk) + " keys",
			keys: []string{flushKeys.Dirty, flushKeys.Versions, flushKeys.Clock}, args: perKey(nil, chunk), wantPrefix: strconv.Itoa(chunk)},
		{script: sourceDir + "/lua/items.lua", what: rig.Thousands(chunk) + " hashes of one field", fill: hashes(1), keys: perKey(nil, chunk),
			args: append([]string{"hash", items, strconv.Itoa(bytes)}, slices.Repeat([]string{"0"}, chunk)...), wantPrefix: "[[hash 1"},
		{script: ledgerDir + "/lua/staging_log.lua", what: rig.Thousands(steps) + " full parcels", fill: [][]string{chain}, keys: parcels,
			args: []string{strconv.Itoa(steps)}, wantPrefix: strconv.Itoa(steps)},
		{script: sourceDir + "/lua/info.lua", what: "one server", keys: parcels, args: []string{"memory", "stats", "commandstats"}},
	}
}
