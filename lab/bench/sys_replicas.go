package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/redis/rueidis"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
)

// replicaSystems returns the systems that protect a lock against a failover.
func replicaSystems() []system {
	const replicas, sentinel = "Config.Replicas for all replicas", "Config.Sentinel"
	var defaults rueidis.ClientOption
	all := []system{
		{name: "raw-wait", kind: rawLoop, setting: "raw-goredis, with a pipelined WAIT for all replicas after SET", sends: []string{"set"}, open: openRawWait},
		{name: "lockkeeper-goredis-replicas", kind: ours, raw: "raw-wait", setting: replicas, open: openLockkeeperOnGoRedis(replicasConfig)},
		{name: "lockkeeper-rueidis-replicas", kind: ours, raw: "raw-wait", setting: replicas, open: openLockkeeperOnRueidis(defaults, replicasConfig)},
		{name: "lockkeeper-goredis-sentinel", kind: ours, raw: "raw-wait", setting: sentinel, open: openLockkeeperOnGoRedis(sentinelConfig)},
		{name: "lockkeeper-rueidis-sentinel", kind: ours, raw: "raw-wait", setting: sentinel, open: openLockkeeperOnRueidis(defaults, sentinelConfig)},
		{name: "lockkeeper-goredis-pause", kind: ours, raw: "raw-goredis", setting: "Config.FailoverPause and TTL of 2 s", open: openAfterPause},
	}
	for i := range all {
		all[i].needsReplicas = true
	}

	return all
}

func replicasConfig(addr string, ttl time.Duration) lockkeeper.Config {
	t, _ := parseAddr(addr)
	return lockkeeper.Config{TTL: ttl, Replicas: t.replicas()}
}

func sentinelConfig(addr string, ttl time.Duration) lockkeeper.Config {
	_, nodes := parseAddr(addr)
	return lockkeeper.Config{TTL: ttl, Sentinel: &lockkeeper.Sentinel{Name: redistest.SentinelName, Addrs: nodes}}
}

// openAfterPause opens a client with a failover pause, and waits for the pause that starts on first use of a primary.
func openAfterPause(addr string, _ time.Duration) (session, error) {
	const pause = 2 * time.Second
	s, err := openLockkeeperOnGoRedis(func(_ string, ttl time.Duration) lockkeeper.Config {
		return lockkeeper.Config{TTL: ttl, FailoverPause: ttl}
	})(addr, pause)
	if err != nil {
		return nil, err
	}

	for _, name := range []string{"{a}", "{b}", "{c}"} { // one on each primary of the cluster
		if err := s.mutex(name).try(context.Background()); !errors.Is(err, errHeld) {
			s.close()
			return nil, fmt.Errorf("the first lock returned %v instead of starting a pause", err)
		}
	}

	time.Sleep(pause)
	return s, nil
}

type rawWait struct {
	rawGoRedis
	replicas int
}

func openRawWait(addr string, ttl time.Duration) (session, error) {
	t, _ := parseAddr(addr)
	return &rawWait{rawGoRedis{newGoRedis(addr), redis.NewScript(compareAndDelete), ttl}, t.replicas()}, nil
}

func (s *rawWait) mutex(name string) mutex {
	return &rawWaitMutex{rawGoRedisMutex{&s.rawGoRedis, name, rand.Uint64()}, s.replicas}
}

type rawWaitMutex struct {
	rawGoRedisMutex
	replicas int
}

func (m *rawWaitMutex) lock(ctx context.Context) error { return pollUntil(ctx, pollEvery, m.try) }

func (m *rawWaitMutex) try(context.Context) (err error) {
	ctx := context.Background()
	primary := m.s.rdb
	if nodes, ok := primary.(*redis.ClusterClient); ok { // WAIT has no key to route by
		if primary, err = nodes.MasterForKey(ctx, m.name); err != nil {
			return err
		}
	}

	m.n++
	pipe := primary.Pipeline()
	pipe.SetArgs(ctx, m.name, token(m.n), redis.SetArgs{Mode: "NX", TTL: m.s.ttl})
	wait := pipe.Do(ctx, "WAIT", m.replicas, time.Second.Milliseconds())
	switch _, err := pipe.Exec(ctx); {
	case errors.Is(err, redis.Nil):
		return errHeld
	case err != nil:
		return err
	case wait.Val() != int64(m.replicas):
		return fmt.Errorf("%v of %d replicas have the lock", wait.Val(), m.replicas)
	}

	return nil
}
