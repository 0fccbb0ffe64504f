package main

import (
	"slices"
	"strconv"
	"strings"

	"github.com/lockkeeper/lockkeeper/internal/lock/core"
	"github.com/lockkeeper/lockkeeper/lab/rig"
)

// mostServed is how many sharers admit.lua lets in with one request.
const mostServed = 128

func reader(i int) string { return owner(i) + "~0" }

// group returns commands that make a lock with n readers.
func group(n int) [][]string {
	const end = "9000000000000" // a time in ms that never comes
	return [][]string{
		{"SET", "lock", "lk1:*~0:" + micros + ":" + micros + ":several holders " + strings.Repeat("1", n) + " " + end},
		gather([]string{"ZADD", "ends"}, n, func(i int) []string { return []string{end, reader(i)} }),
		gather([]string{"HSET", "holders"}, n, func(i int) []string {
			return []string{reader(i), end + ":" + strconv.Itoa(i) + ":" + micros + ":" + micros + ":" + label}
		}),
	}
}

func sharerCases(l *limits) []benchCase {
	keys, holdKeys := []string{"lock", "fence", "line", "places", "ends", "holders"}, []string{"lock", "ends", "holders"}
	n := l.of(".", "MaxSlots") - mostServed
	full, beside := group(n), "beside "+rig.Thousands(n)+" readers"
	polling := [][]string{
		gather([]string{"ZADD", "line"}, mostServed, func(i int) []string { return []string{strconv.Itoa(i), reader(n + i)} }),
		gather([]string{"HSET", "places"}, mostServed, func(i int) []string { return []string{reader(n + i), forever + ":4000:0:" + label} }),
	}
	first := "lk1:" + reader(0) + ":"
	return []benchCase{
		{script: lockDir + "/lua/acquire_shared.lua", what: beside, fill: full, keys: keys, args: []string{"lk1:" + reader(-1) + ":", "10000", label, "0"}, wantPrefix: "1"},
		{script: lockDir + "/lua/release_shared.lua", what: beside + ", which lets " + rig.Thousands(mostServed) + " more in", fill: slices.Concat(full, polling), keys: keys,
			args: []string{first, ""}, wantPrefix: "1"},
		{script: lockDir + "/lua/renew_shared.lua", what: rig.Thousands(core.Batch) + " leases " + beside, fill: full, keys: slices.Repeat(holdKeys, core.Batch),
			args: gather(nil, core.Batch, func(i int) []string { return []string{"lk1:" + reader(i) + ":", "10000"} }), wantPrefix: "[2 2"},
		{script: lockDir + "/lua/renew_shared_by_key.lua", what: beside, fill: full, keys: keys[:1],
			args: []string{"lock", first + "0:", "10000", micros + ":" + micros, "9000000000000"}, wantPrefix: "1"},
		{script: lockDir + "/lua/transfer.lua", what: beside, fill: full, keys: keys, args: []string{"lk1:ticket.A~0:", "10000", label, "0", first, "0"}, wantPrefix: "[slot"},
		{script: lockDir + "/lua/exec.lua", what: "one SET " + beside, fill: full, keys: append(holdKeys, "data"), args: []string{first + "0:", "SET", "x"}, wantPrefix: "[done"},
		{script: lockDir + "/lua/holders.lua", what: rig.Thousands(n) + " readers, to break one", fill: full, keys: holdKeys, args: []string{strconv.Itoa(n)}, wantPrefix: "[1"},
	}
}

// allCases are those of the scripts that take and release the locks of All together.
func allCases(l *limits) []benchCase {
	n := l.of(".", "maxAll")
	mine := func(i int) string { return "lk1:" + owner(i) + ":" }
	keysOf := func(suffixes ...string) (keys []string) {
		for _, suffix := range suffixes {
			keys = gather(keys, n, func(i int) []string { return []string{lockKey(i) + suffix} })
		}

		return keys
	}
	held := [][]string{gather([]string{"MSET"}, n, func(i int) []string { return []string{lockKey(i), lockValue(i)} })}
	return []benchCase{
		{script: lockDir + "/lua/acquireall.lua", what: rig.Thousands(n) + " free locks", keys: keysOf("", ":line", ":fence"),
			args: gather([]string{"0"}, n, func(i int) []string { return []string{mine(i), "10000", label} }), wantPrefix: "1"},
		{script: lockDir + "/lua/releaseall.lua", what: rig.Thousands(n) + " locks", fill: held, keys: keysOf("", ":line"),
			args: gather(nil, n, func(i int) []string { return []string{mine(i)} }), wantPrefix: "1"},
	}
}
