package main

import (
	"slices"
	"strconv"

	"github.com/lockkeeper/lockkeeper/lab/rig"
)

const sourceDir = "flush/internal/source"

// numberedPairs returns n fields with their values, which can also be scores with their members.
func numberedPairs(n int) []string {
	return gather(nil, n, func(i int) []string { return []string{strconv.Itoa(i) + ".1", "value_" + strconv.Itoa(i)} })
}

// createKeys returns the commands that create n data keys with the same elements.
func createKeys(command string, n int, elements []string) [][]string {
	return commands(n, func(i int) []string { return append([]string{command, dataKey(i)}, elements...) })
}

const sampleDir = "flush/internal/sample"

// inspectCases returns the cases that look at keys without reading mapped values.
func inspectCases(l *limits) []benchCase {
	chunk, args := l.of(sourceDir, "MaxKeys"), []string{strconv.Itoa(l.of(sourceDir, "MaxScriptBytes"))}
	othersCase := func(hashes, fields int) benchCase {
		return benchCase{script: sourceDir + "/lua/others.lua", what: rig.Thousands(hashes) + " hashes with " + rig.Thousands(fields) + " fields that are not mapped",
			fill: createKeys("HSET", hashes, numberedPairs(fields)), keys: perKey(nil, hashes), args: slices.Concat(args, slices.Repeat([]string{"0"}, hashes), []string{"name"}), wantPrefix: "[["}
	}
	const hyperLogLogs = 50 // the most that count.lua reads at a time
	return []benchCase{
		othersCase(chunk, 10), othersCase(8, 1000), othersCase(8, 4000),
		{script: sourceDir + "/lua/count.lua", what: rig.Thousands(chunk) + " sets",
			fill: createKeys("SADD", chunk, numberedPairs(5)), keys: perKey(nil, chunk), args: []string{"set"}, wantPrefix: "[[10]"},
		{script: sourceDir + "/lua/count.lua", what: rig.Thousands(hyperLogLogs) + " dense HyperLogLogs",
			fill: createKeys("PFADD", hyperLogLogs, numberedPairs(1250)), keys: perKey(nil, hyperLogLogs), args: []string{"string"}, wantPrefix: "[[2"},
		{script: sampleDir + "/lua/sample.lua", what: "a hash with 1,000 fields", fill: createKeys("HSET", 1, numberedPairs(1000)), keys: perKey(nil, 1),
			args: []string{strconv.Itoa(l.of(sampleDir, "MaxElements")), strconv.Itoa(l.of(sampleDir, "MaxBytes"))}, wantPrefix: "[hash"},
		{script: sourceDir + "/lua/probe.lua", what: "each type", keys: []string{"lk-probe"},
			args: []string{"token", "set", "hset", "sadd", "zadd", "rpush", "xadd"}, wantPrefix: "1"},
		{script: sourceDir + "/lua/may_track.lua", what: "one primary", keys: perKey(nil, 1), args: []string{"channel", "lk-probe"}}, // Redis 6 replies 0
		{script: sourceDir + "/lua/ttl.lua", what: "one key", fill: createKeys("SET", 1, []string{"1"}), keys: perKey(nil, 1), wantPrefix: "-1"},
		{script: sourceDir + "/lua/slots.lua", what: "2 keys", keys: perKey(nil, 2), wantPrefix: "1"},
	}
}

// restoreCases returns the cases in which a load replaces keys and gives them a TTL.
func restoreCases(l *limits) []benchCase {
	chunk, maxArgs, limit := l.of(sourceDir, "MaxKeys"), l.of(sourceDir, "maxArgs"), l.of("flush", "defaultLimit")
	restoreCase := func(what, command string, n int, elements []string, fields ...string) benchCase {
		each := append([]string{strconv.Itoa(len(elements))}, elements...)
		return benchCase{script: sourceDir + "/lua/restore.lua", what: what, fill: createKeys(command, n, elements), keys: perKey(nil, n), wantPrefix: "[1",
			args: slices.Concat([]string{command, "60000", "replace", strconv.Itoa(len(fields))}, fields, slices.Repeat(each, n))}
	}
	const compact = 128 // Redis keeps a sorted set up to this size as a list, which it searches for each new member
	refilled := l.of(sourceDir, "maxRefilled")
	hashes, small, members := min(chunk, maxArgs/9), maxArgs/(1+2*compact), numberedPairs(limit)
	return []benchCase{
		restoreCase(rig.Thousands(hashes)+" hashes of 4 fields", "HSET", hashes, numberedPairs(4), "0.1", "1.1", "2.1", "3.1"),
		{script: sourceDir + "/lua/refill.lua", what: rig.Thousands(refilled) + " new members of a sorted set", keys: slices.Repeat([]string{dataKey(0)}, refilled),
			args: append([]string{"zset", "60000", "create"}, slices.Concat(members[1:2*refilled], members[:1])...), wantPrefix: "[[]"},
		restoreCase("a string of 1 MiB", "SET", 1, []string{mebibyte}),
		restoreCase("a set of "+rig.Thousands(maxArgs)+" members", "SADD", 1, members[:maxArgs]),
		restoreCase(rig.Thousands(small)+" sorted sets of "+rig.Thousands(compact)+" members", "ZADD", small, numberedPairs(compact)),
		{script: sourceDir + "/lua/stage.lua", what: "the last " + rig.Thousands(maxArgs/2) + " members of a sorted set that replaces one of " + rig.Thousands(limit),
			fill: append(createKeys("ZADD", 1, members), append([]string{"ZADD", "staging"}, members[maxArgs:]...)), keys: []string{dataKey(0), "staging"},
			args: append([]string{"ZADD", "60000", "replace", "last"}, members[:maxArgs]...), wantPrefix: "1"},
	}
}
