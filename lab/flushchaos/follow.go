package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/lockkeeper/lockkeeper/flush"
)

// Half of the writes go to the first names of a group, whose values come back all the time. The other names are
// written so seldom that a later write rarely hides a lost one.
const (
	hotNames      = 10
	namesPerGroup = 1000
)

// groups returns the beginnings of the names. With a hash tag, a slot that moves has many keys.
func groups() []string { return []string{"{a}", "{b}", "{" + job + "}", "plain"} }

func followMappings() []flush.Mapping {
	name, n := []flush.Column{{Name: "name", Type: flush.Text}}, []flush.Column{{Name: "n", Type: flush.Int64}}
	mappings := []flush.Mapping{
		{Keys: "item:{name}", ScanDeletes: 1, Table: "items", Create: true, Key: name, Columns: n},
		{Keys: "scores:{group}", Each: &flush.Each{Name: "{name}"}, Missing: flush.Keep, Table: "scores", Create: true, Key: name,
			Columns: []flush.Column{{Name: "n", Field: "value", Type: flush.Int64}}},
		takeMappings()[1],
	}
	for i := range mappings {
		mappings[i].Follow, mappings[i].Scan = true, time.Hour
	}

	return mappings
}

func (r *takeRun) followFaults() []fault {
	onAllNodes := func(name string, command ...string) fault {
		return r.servers.newFault(name, func(*nemesis) {
			for _, node := range r.servers.nodes {
				node.Do(&r.servers.tb, command...)
			}
		})
	}
	kill := onAllNodes("subscriptions killed", "CLIENT", "KILL", "TYPE", "pubsub")
	// In the first round, the faults come in this order. So each method loses its subscription.
	faults := []fault{
		kill,
		onAllNodes("notifications on", "CONFIG", "SET", "notify-keyspace-events", "KA"),
		{"active worker killed", (*nemesis).killActive},
		kill,
		{"active worker stopped", (*nemesis).stopActive},
		onAllNodes("notifications off", "CONFIG", "SET", "notify-keyspace-events", ""),
		{"connections to Redis cut", func(n *nemesis, _ context.Context) error { n.active().Redis.ResetConnections(); return nil }},
		onAllNodes("notifications on", "CONFIG", "SET", "notify-keyspace-events", "EA"),
		{"replies of Redis lost", (*nemesis).loseRedis},
		{"answer to a commit lost", (*nemesis).loseCommit},
	}
	if c := r.servers.cluster; c != nil {
		faults = append(faults, r.servers.newFault("failover: CLUSTER FAILOVER", func(n *nemesis) {
			c.Demote(c.Primary(r.servers.anyHotKey(n)))
			c.Heal()
		}))
	}

	return append(faults, r.servers.faults...)
}

// stormFollows makes one fault after the other, each at least once. After most of them it stops the writers and
// waits for the rows, because the scan after a later gap would hide a lost change.
func (r *takeRun) stormFollows(ctx context.Context) (err error) {
	ctx, calm := context.WithCancel(ctx)
	defer calm()

	faults, n, end := r.followFaults(), r.newNemesis(0), time.Now().Add(r.duration)
	stopWriters := r.startFollowWriters(ctx, n.rng)
	defer func() { stopWriters() }()

	r.fleet.awaitTaken(ctx, drainWithin)
	tried, methods := 0, make(map[string]int)
	n.rest = func(ctx context.Context, _ time.Time) {
		_ = pause(ctx, n.upTo(500*time.Millisecond)) // the nemesis checks ctx
		if tried++; tried > len(faults) && n.rng.IntN(4) == 0 {
			return // the next fault may hit the scan after this one
		}

		stopWriters()
		if err = r.awaitRightRows(ctx); err != nil || (tried >= len(faults) && time.Now().After(end) && r.countFaults() >= r.minFaults) {
			calm()
		}

		methods[r.followState(ctx).Method]++
		stopWriters = r.startFollowWriters(ctx, n.rng)
		_ = pause(ctx, n.upTo(500*time.Millisecond))
	}
	failed := n.run(ctx, faults)
	fmt.Fprintf(r.out, "%s, Redis as %s, seed %d: %d writes confirmed; comparisons of all rows, by the method at that time: %v\n",
		r.db, r.follow, r.seed, r.confirmed.Load(), methods)
	return errors.Join(failed, err)
}

// followState returns what the active worker reports. It is empty if there is none.
func (r *takeRun) followState(ctx context.Context) flush.FollowState {
	s, _ := r.engine.Status(context.WithoutCancel(ctx)) // it has no members after an error
	for _, m := range s.Members {
		if m.Epoch == s.Epoch && m.Follow != nil { // a killed worker's report stays for some time
			return *m.Follow
		}
	}

	return flush.FollowState{}
}

// judgeFollows checks that the last gap ends, and that the rows are still right then.
func (r *takeRun) judgeFollows(ctx context.Context) error {
	err := insist(ctx, func(ctx context.Context) error {
		if s := r.followState(ctx); s.Gap != "" || s.Method == "" || s.Method == "scan" {
			return fmt.Errorf("the worker reports %+v", s)
		}

		return nil
	})
	if err != nil {
		r.verdict.wrong("not following: %v", err)
	}

	return r.awaitRightRows(ctx)
}

// startFollowWriters starts the writers. The function that it returns waits for their end.
func (r *takeRun) startFollowWriters(ctx context.Context, seeds *rand.Rand) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	var running sync.WaitGroup
	for range r.writers {
		rng := rand.New(rand.NewPCG(seeds.Uint64(), 0))
		running.Go(func() {
			for pause(ctx, 5*time.Millisecond) == nil {
				if r.writeUnmarked(context.WithoutCancel(ctx), rng) == nil {
					r.confirmed.Add(1)
				}
			}
		})
	}

	return func() {
		cancel()
		running.Wait()
	}
}

func (r *takeRun) writeUnmarked(ctx context.Context, rng *rand.Rand) error {
	group := groups()[rng.IntN(len(groups()))]
	name := group + strconv.Itoa(rng.IntN([]int{hotNames, namesPerGroup}[rng.IntN(2)]))
	switch rng.IntN(8) {
	case 0:
		id := rng.IntN(pages)
		key := fmt.Sprint("hits:", id)
		return writeScript.Run(ctx, r.client, []string{key, tallyOf(key)}, id).Err()
	case 1:
		return r.client.HSet(ctx, "scores:"+group, name, rng.IntN(3)).Err()
	case 2:
		return r.client.Del(ctx, "item:"+name).Err()
	case 3:
		return r.client.HDel(ctx, "item:"+name, "n").Err() // the last field
	}

	return r.client.HSet(ctx, "item:"+name, "n", rng.IntN(3)).Err()
}

// awaitRightRows waits until the rows equal Redis. It asks the job for nothing.
func (r *takeRun) awaitRightRows(ctx context.Context) error {
	began := time.Now()
	var wrong verdict
	err := insist(ctx, func(ctx context.Context) (err error) {
		if wrong, err = r.compareFollowed(ctx); err == nil && len(wrong.violations) > 0 {
			_ = pause(ctx, 4*passEvery) // leaves the cores to the workers
			return errViolated
		}

		return err
	})
	r.say("compared after %.1f s; the worker reports %v", time.Since(began).Seconds(), r.followState(ctx))
	slices.Sort(wrong.violations)
	r.verdict.violations = append(r.verdict.violations, wrong.violations...)
	return err
}

// compareFollowed compares the rows, read with plain SQL, with all that the writers may have written.
func (r *takeRun) compareFollowed(ctx context.Context) (v verdict, err error) {
	p, want, got := r.client.Pipeline(), make(map[string]*redis.StringCmd), make(map[string]string)
	for _, group := range groups() {
		for _, name := range numbered(group, namesPerGroup) {
			want["items "+name], want["scores "+name] = p.HGet(ctx, "item:"+name, "n"), p.HGet(ctx, "scores:"+group, name)
		}
	}

	for _, id := range numbered("", pages) {
		want["hits "+id] = p.HGet(ctx, tallyOf("hits:"+id), id)
	}

	_, _ = p.Exec(ctx) // each command has its error
	for table, key := range map[string]string{"items": "name", "scores": "name", "hits": "id"} {
		err = errors.Join(err, r.eachPair(ctx, "SELECT "+key+", n FROM "+table, func(name string, n int64) {
			if got[table+" "+name] = fmt.Sprint(n); want[table+" "+name] == nil {
				v.wrong("left over: row %s %s, which nobody has written", table, name)
			}
		}))
	}

	for row, reply := range want {
		if reply.Err() != nil && !errors.Is(reply.Err(), redis.Nil) {
			return verdict{}, reply.Err()
		}

		if got[row] != reply.Val() {
			v.wrong("different: row %s has %q, and Redis %q", row, got[row], reply.Val())
		}
	}

	return v, err
}
