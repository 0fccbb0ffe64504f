package main

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/lockkeeper/lockkeeper/internal/lock/core"
	"github.com/lockkeeper/lockkeeper/lab/rig"
)

// A benchCase is one request to a script, as large as the limits in the Go code allow.
type benchCase struct {
	script     string     // its file, from the root of the repository
	what       string     // describes the case
	fill       [][]string // commands that make the server's data before each run
	huge       bool       // the request also finds hugeHash, whose fields fill puts back
	keys       []string
	args       []string
	wantPrefix string     // the start of the reply, as fmt prints it
	plain      [][]string // for scripts that handle values: plain commands that do the same

	// pipeline has the keys of many requests, which are sent together with the same args. It replaces keys.
	pipeline [][]string
	tells    bool // each request also tells its server, as a take on a cluster does
}

// mebibyte is a large value.
var mebibyte = strings.Repeat("x", 1<<20)

const (
	micros  = "1796078002208885" // a time in µs, and a fence
	forever = "9000000000000000" // a time in µs that never comes
)

// gather returns first, followed by the results of f for the numbers below n.
func gather(first []string, n int, f func(i int) []string) []string {
	all := append([]string(nil), first...)
	for i := range n {
		all = append(all, f(i)...)
	}

	return all
}

// commands returns the commands that f makes for the numbers below n.
func commands(n int, f func(i int) []string) [][]string {
	all := make([][]string, n)
	for i := range all {
		all[i] = f(i)
	}

	return all
}

// Limits without a name in the product.
const (
	mostPassed = 1024 // waiters that handoff.lua passes over
	mostShort  = 8    // waiters per lock that acquire_batch.lua and release_batch.lua handle
	pageLocks  = 100  // locks in one request of Client.List
	mostLabel  = 256  // bytes, see Config.Label
)

var label = strings.Repeat("l", mostLabel)

// owner returns an owner of another client.
func owner(i int) string { return fmt.Sprintf("CLIENT%07d.ABCDEFGHIJKLMNOPQRSTUVWXYZ", i) }

func lockKey(i int) string { return "lockkeeper:job:" + strconv.Itoa(i) }

func lockValue(i int) string { return "lk1:" + owner(i) + ":" + micros + ":" + micros + ":" + label }

// waiters returns commands that make a line of n clients, none of which listens to messages.
func waiters(n int) [][]string {
	return [][]string{
		gather([]string{"ZADD", "line"}, n, func(i int) []string { return []string{strconv.Itoa(i), owner(i)} }),
		gather([]string{"HSET", "places"}, n, func(i int) []string {
			return []string{owner(i), forever + ":4000:16:lockkeeper:wake:" + label}
		}),
	}
}

func lockCases(l *limits) []benchCase {
	const me = -1
	mine := "lk1:" + owner(me) + ":"
	keys := []string{"lock", "fence", "line", "places"}
	held := [][]string{{"SET", "lock", lockValue(me)}, {"SET", "fence", micros}}
	deadLine := waiters(mostPassed)
	dead := rig.Thousands(mostPassed) + " waiters whose processes have just died"
	locks := commands(core.Batch, func(i int) []string { return []string{"SET", lockKey(i), lockValue(i), "PX", "5000"} })
	lockKeys := func(n int) []string { return gather(nil, n, func(i int) []string { return []string{lockKey(i)} }) }
	listed := l.of(".", "maxWaiters")

	together := l.of("internal/redis/transport", "maxBatchSize")
	owners := func(first ...string) []string {
		return gather(first, together, func(i int) []string { return []string{"lk1:" + owner(i) + ":"} })
	}
	var busy [][]string // held locks, each with mostShort waiters
	var all []string    // keys
	for i := range together {
		own := []string{lockKey(i), "fence" + lockKey(i), "line" + lockKey(i), "places" + lockKey(i)}
		all = append(all, own...)
		busy = append(busy, []string{"SET", own[0], lockValue(i)})
		for _, command := range waiters(mostShort) {
			command[1] = command[1] + lockKey(i)
			busy = append(busy, command)
		}
	}

	free := slices.DeleteFunc(slices.Clone(busy), func(command []string) bool { return command[0] == "SET" })
	return []benchCase{
		{script: lockDir + "/lua/acquire.lua", what: "a free lock behind " + dead, fill: deadLine, keys: keys,
			args: []string{mine, "10000", label, "0", "4000:4000:10000:1:lockkeeper:wake:"}, wantPrefix: "[1"},
		{script: lockDir + "/lua/release.lua", what: "before " + dead, fill: append(held, deadLine...), keys: keys,
			args: []string{mine, ""}, wantPrefix: "1"},
		{script: lockDir + "/lua/acquire_batch.lua", what: fmt.Sprintf("%d free locks, each behind %d waiters whose processes have just died", together, mostShort),
			fill: free, keys: all, args: owners("10000", label, forever, "4000:4000:10000:1:lockkeeper:wake:"), wantPrefix: "[[1"},
		{script: lockDir + "/lua/release_batch.lua", what: fmt.Sprintf("%d locks, each before %d waiters whose processes have just died", together, mostShort),
			fill: busy, keys: all, args: owners(), wantPrefix: "[1 1"},
		{script: lockDir + "/lua/break.lua", what: "before " + dead, fill: append(held, deadLine...), keys: keys,
			args: []string{micros}, wantPrefix: "1"},
		{script: lockDir + "/lua/renew.lua", what: rig.Thousands(core.Batch) + " leases of one client", fill: locks, keys: lockKeys(core.Batch),
			args: gather(nil, core.Batch, func(i int) []string { return []string{"lk1:" + owner(i) + ":", "10000"} }), wantPrefix: "1"},
		{script: lockDir + "/lua/server.lua", what: "one server", fill: held, keys: keys[:1], args: []string{"wake"}, wantPrefix: "["},
		{script: lockDir + "/lua/raise.lua", what: "one lock", fill: held, keys: keys[:2], args: []string{mine, micros}, wantPrefix: "1"},
		{script: lockDir + "/lua/expire.lua", what: "one lock", fill: held, keys: keys[:1], args: []string{owner(me), "10000"}, wantPrefix: "1"},
		{script: lockDir + "/lua/trim.lua", what: "one lock", fill: locks[:1], keys: slices.Repeat(lockKeys(1), 3), args: []string{owner(0), "1000"}, wantPrefix: "1"},
		{script: lockDir + "/lua/state.lua", what: rig.Thousands(pageLocks) + " locks", fill: locks, keys: lockKeys(pageLocks), wantPrefix: "[1"},
		{script: lockDir + "/lua/line.lua", what: "a lock with " + rig.Thousands(listed) + " waiters", fill: append(held, deadLine...),
			keys: []string{"lock", "line", "places"}, args: []string{strconv.Itoa(listed)}, wantPrefix: "[1"},
	}
}
