package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/internal/redis/replication"
	"github.com/lockkeeper/lockkeeper/internal/redis/script"
	"github.com/lockkeeper/lockkeeper/lab/rig"
)

// pipelineCases returns the largest pipelines of a flush, as if one primary had all slots.
func pipelineCases(l *limits) []benchCase {
	width, items, bytes := l.of(sourceDir, "maxLongScripts"), l.of(sourceDir, "MaxItems"), l.of(sourceDir, "maxRoundBytes")
	short, sets := l.of(sourceDir, "MaxBulkKeys"), bytes/2/(20*(16+len(dataKey(0))))
	share := func(n int) string { return fmt.Sprint(bytes/n, " ", 2*bytes/n) }
	parcels := func(i int) string { return "{lockkeeper:" + strconv.Itoa(i) + "}:flush:bench:lk-parcels" }
	each := func(n int, keysOf ...func(int) string) [][]string {
		return commands(n, func(i int) (keys []string) {
			for _, keyOf := range keysOf {
				keys = append(keys, keyOf(i))
			}

			return keys
		})
	}
	take := func(n int, what, kind string, fill [][]string, args ...string) benchCase {
		return benchCase{script: ledgerDir + "/lua/take.lua", what: "a pipeline for " + rig.Thousands(n) + " slots, each with " + what,
			fill: fill, pipeline: each(n, parcels, dataKey), tells: true, wantPrefix: "[<nil> [" + strings.Fields(kind)[0] + " ",
			args: append([]string{"0", "1", kind, strconv.Itoa(items / n), share(n)}, args...)}
	}
	fields := gather(nil, 10, func(i int) []string { return []string{strconv.Itoa(i), "1"} })
	const wide, streams, narrow = 250, 165, 16 // the widths that the worker learns for these values
	return []benchCase{
		take(width, "a string", "string", createKeys("SET", width, []string{"17"})),
		take(width, "a string that stays", "string keep", createKeys("SET", width, []string{"17"})),
		take(width, "a list", "list", createKeys("RPUSH", width, []string{"x", "y"}), "left"),
		take(wide, "a hash of 10 fields", "hash", createKeys("HSET", wide, fields), "0"),
		take(streams, "a stream", "stream", createKeys("XADD", streams, []string{"*", "f", "v"}), ""),
		take(narrow, "a string of 32 KiB", "string", createKeys("SET", narrow, []string{mebibyte[:32<<10]})),
		{script: ledgerDir + "/lua/staging_log.lua", what: "a pipeline for " + rig.Thousands(short) + " slots", pipeline: each(short, parcels),
			fill: commands(short, func(i int) []string { return []string{"HSET", parcels(i), "ids", "0 1", "1", "x"} }), args: []string{"1"}, wantPrefix: "1"},
		{script: sourceDir + "/lua/items.lua", what: "a pipeline for " + rig.Thousands(width) + " hashes of one field", pipeline: each(width, dataKey),
			fill: createKeys("HSET", width, fields[:2]), args: []string{"hash", "3", share(width), "0"}, wantPrefix: "[[hash 1"},
		{script: sourceDir + "/lua/read.lua", what: "a pipeline for " + rig.Thousands(sets) + " sets of 20 members", pipeline: each(sets, dataKey),
			fill: createKeys("SADD", sets, perKey(nil, 20)), args: []string{"set", "1", "1000", "1000"}, wantPrefix: "[[20 "},
	}
}

// longestWait sends the pipeline of a case, and returns the longest time that another client has waited for a PING meanwhile.
func (m *meter) longestWait(ctx context.Context, s *script.Script, c *benchCase) (longest time.Duration, err error) {
	if c.tells {
		s = replication.WithServerID(s)
	}

	if _, err := s.Run(ctx, m.conn, &m.dialect, c.pipeline[0], c.args); err != nil { // it loads the script
		return 0, err
	}

	if err := m.send(ctx, append([][]string{{"EVAL", deleteAll, "0", hugeHash}}, c.fill...)); err != nil {
		return 0, err
	}

	requests := make([]lockkeeper.Command, len(c.pipeline))
	for i, keys := range c.pipeline {
		head := []string{"EVALSHA", s.SHA(&m.dialect), strconv.Itoa(len(keys))}
		requests[i] = lockkeeper.Command{Head: head, Key: keys[0], Tail: slices.Concat(keys[1:], c.args)}
	}

	var isDone atomic.Bool
	var pinging sync.WaitGroup
	var pingErr error
	pinging.Go(func() {
		for pingErr == nil && !isDone.Load() {
			began := time.Now()
			pingErr = m.rdb.Ping(ctx).Err()
			longest = max(longest, time.Since(began))
		}
	})
	replies, err := m.conn.Pipeline(ctx, requests)
	isDone.Store(true)
	pinging.Wait()
	for _, reply := range replies {
		if text := fmt.Sprint(reply); !strings.HasPrefix(text, c.wantPrefix) {
			return 0, fmt.Errorf("a reply is %.100s, but should begin with %s", text, c.wantPrefix)
		}
	}

	return longest, errors.Join(err, pingErr)
}
