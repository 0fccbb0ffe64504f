package main

import (
	"slices"
	"strconv"
	"strings"

	"github.com/lockkeeper/lockkeeper/lab/rig"
)

// read returns a case that reads the values of len(plain) keys.
func read(l *limits, what, kind string, fill, plain [][]string, fields ...string) benchCase {
	args := []string{kind, strconv.Itoa(l.of(sourceDir, "MaxScriptBytes")), strconv.Itoa(l.of(sourceDir, "maxScriptElements"))}
	if kind == "hash" || kind == "string" {
		args[1] = strconv.Itoa(l.of(sourceDir, "maxFieldBytes"))
	}

	if fields == nil {
		fields = []string{strconv.Itoa(l.of("flush", "defaultLimit"))}
	}

	return benchCase{script: sourceDir + "/lua/read.lua", what: what, fill: fill, keys: perKey(nil, len(plain)), args: append(args, fields...), wantPrefix: "[", plain: plain}
}

// singleCases returns the cases that read one value.
func singleCases(l *limits) []benchCase {
	few, limit, key := l.of(sourceDir, "maxScriptElements"), l.of("flush", "defaultLimit"), dataKey(0)
	numbers := func(command string, n int, text string) [][]string {
		return [][]string{gather([]string{command, key}, n, func(i int) []string { return []string{strconv.Itoa(i) + text} })}
	}
	scores := [][]string{gather([]string{"ZADD", key}, few, func(i int) []string { return []string{strconv.Itoa(i) + ".1", strconv.Itoa(i)} })}
	members := [][]string{{"SMEMBERS", key}}
	whole := read(l, "a set of "+rig.Thousands(limit)+" members, for a Conn that is no Commander", "set", numbers("SADD", limit, ""), members)
	whole.args[2] = strconv.Itoa(limit)
	return []benchCase{
		read(l, "a string of 1 MiB", "string", [][]string{{"SET", key, mebibyte}}, [][]string{{"GET", key}}),
		read(l, "a hash with a field of 1 MiB", "hash", [][]string{{"HSET", key, "name", mebibyte}}, [][]string{{"HMGET", key, "name"}}, "name"),
		read(l, "a set of "+rig.Thousands(few)+" members", "set", numbers("SADD", few, ""), members),
		read(l, "a set of "+rig.Thousands(few)+" members of 1 KiB", "set", numbers("SADD", few, strings.Repeat("x", 1<<10)), members),
		whole,
		read(l, "a list of "+rig.Thousands(few)+" elements", "list", numbers("RPUSH", few, ""), [][]string{{"LRANGE", key, "0", "-1"}}),
		read(l, "a sorted set of "+rig.Thousands(few)+" members", "zset", scores, [][]string{{"ZRANGE", key, "0", "-1", "WITHSCORES"}}),
		read(l, "the last entry of a stream, 1 MiB", "stream", [][]string{{"XADD", key, "*", "name", mebibyte}}, [][]string{{"XREVRANGE", key, "+", "-", "COUNT", "1"}}),
	}
}

// manyCases returns the cases that read many small values.
func manyCases(l *limits) []benchCase {
	chunk := l.of(sourceDir, "MaxBulkKeys")
	ofEach := func(before, after []string) [][]string {
		return commands(chunk, func(i int) []string { return slices.Concat(before, []string{dataKey(i)}, after) })
	}
	columns := gather(nil, 50, func(i int) []string { return []string{"field_" + strconv.Itoa(i)} })
	short := gather(nil, 20, func(i int) []string { return []string{columns[i], "1"} })
	hashes := ofEach([]string{"HSET"}, []string{columns[0], "x"})
	return []benchCase{
		read(l, rig.Thousands(chunk)+" strings", "string", ofEach([]string{"SET"}, []string{"0123456789"}), ofEach([]string{"GET"}, nil)),
		read(l, rig.Thousands(chunk)+" hashes that have one of "+rig.Thousands(len(columns))+" fields", "hash", hashes, ofEach([]string{"HMGET"}, columns), columns...),
		read(l, rig.Thousands(chunk)+" hashes of 20 short fields", "hash", ofEach([]string{"HSET"}, short), ofEach([]string{"HMGET"}, columns[:20]), columns[:20]...),
		read(l, rig.Thousands(chunk)+" hashes where the mapping has strings", "string", hashes, ofEach([]string{"TYPE"}, nil)),
	}
}

// streamCases returns the cases that read new entries of streams.
func streamCases(l *limits) []benchCase {
	chunk, each, key := l.of(sourceDir, "MaxKeys"), l.of(sourceDir, "MaxEntries"), dataKey(0)
	args := []string{strconv.Itoa(each), strconv.Itoa(l.of(sourceDir, "MaxScriptBytes"))}
	entries := func(what string, fill, plain [][]string) benchCase {
		return benchCase{script: sourceDir + "/lua/entries.lua", what: what, fill: fill, keys: perKey([]string{flushKeys.Cursors}, len(plain)),
			args: args, wantPrefix: "[[", plain: plain}
	}
	add := func(key string, n int, text string) [][]string {
		return commands(n, func(int) []string { return []string{"XADD", key, "*", "n", text} })
	}
	xrange := func(after string, streams, n int) [][]string {
		return commands(streams, func(i int) []string { return []string{"XRANGE", dataKey(i), after, "+", "COUNT", strconv.Itoa(n)} })
	}
	const streams = 4 // together, their small entries have more bytes than a script reads
	var small [][]string
	for i := range streams {
		small = append(small, add(dataKey(i), each, "x")...)
	}

	old := commands(chunk, func(i int) []string { return []string{"XADD", dataKey(i), "1-1", "n", "x"} })
	return []benchCase{
		entries(rig.Thousands(streams*each)+" small entries of "+rig.Thousands(streams)+" streams", small, xrange("-", streams, each)),
		entries("an entry of 1 MiB", add(key, 8, mebibyte), xrange("-", 1, 1)),
		entries("4 entries of 1 MiB after 7 small ones", append(add(key, 7, "x"), add(key, 4, mebibyte)...), xrange("-", 1, 11)),
		entries(rig.Thousands(chunk)+" streams without a new entry", append(old, perKey([]string{"HSET", flushKeys.Cursors}, chunk, "1-1")), xrange("(1-1", chunk, 1)),
	}
}
