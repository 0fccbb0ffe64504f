package main

import (
	"context"
	"errors"
	"os"
	"strings"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/redis/go-redis/v9/logging"

	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
	"github.com/lockkeeper/lockkeeper/lab/rig"
)

// A topology is the set of servers that a scenario runs on.
type topology string

const (
	singleServer  topology = "single"
	sentinelGroup topology = "sentinel" // a primary, two replicas and three Sentinels
	cluster       topology = "cluster"  // three primaries with one replica each
)

// replicas returns the number of replicas per primary.
func (t topology) replicas() int { return map[topology]int{sentinelGroup: 2, cluster: 1}[t] }

// formatAddr returns the address that workers get, such as "cluster=127.0.0.1:7000,127.0.0.1:7001".
func (t topology) formatAddr(nodes []string) string {
	return string(t) + "=" + strings.Join(nodes, ",")
}

// parseAddr parses the result of formatAddr, or the address of a single server.
func parseAddr(addr string) (t topology, nodes []string) {
	name, list, ok := strings.Cut(addr, "=")
	if !ok {
		return singleServer, []string{addr}
	}

	return topology(name), strings.Split(list, ",")
}

// newGoRedis returns the go-redis client that the manual recommends for an address.
func newGoRedis(addr string) redis.UniversalClient {
	switch t, nodes := parseAddr(addr); t {
	case sentinelGroup:
		logging.Disable() // it logs every Sentinel that it discovers
		return redis.NewFailoverClient(&redis.FailoverOptions{
			MasterName: redistest.SentinelName, SentinelAddrs: nodes, DialTimeout: 3 * time.Second, ReadTimeout: time.Second,
		})
	case cluster:
		return redis.NewClusterClient(&redis.ClusterOptions{Addrs: nodes})
	}

	return redis.NewClient(&redis.Options{Addr: addr})
}

// withTopology runs f with new servers, which never fail over.
func (b *bench) withTopology(ctx context.Context, t topology, f func(p primaries, addr string) error) (err error) {
	if t == singleServer {
		return b.withServer(ctx, func(s *server) error { return f(s.primaries, s.addr) })
	}

	dir, err := os.MkdirTemp("", "lockkeeper-bench-")
	if err != nil {
		return err
	}

	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()

	tb := &rig.StandaloneTB{Dir: dir}
	defer tb.End()

	var servers []*redistest.Server
	var nodes []string
	if err := tb.Try(func() { servers, nodes = t.start(tb) }); err != nil {
		return err
	}

	var admins primaries
	for _, s := range servers {
		admin := redis.NewClient(&redis.Options{Addr: s.Addr()})
		defer admin.Close()

		admins = append(admins, admin)
	}

	return f(admins, t.formatAddr(nodes))
}

// start starts a cluster or a Sentinel group. It returns the primaries, and the addresses that clients connect to.
func (t topology) start(tb *rig.StandaloneTB) ([]*redistest.Server, []string) {
	const failureTimeout = "3600000" // in milliseconds
	if t == cluster {
		c := redistest.StartFailoverCluster(tb)
		for _, node := range c.Servers {
			node.Do(tb, "CONFIG", "SET", "cluster-node-timeout", failureTimeout)
		}

		return c.Servers[:3], c.Addrs()
	}

	group := redistest.StartSentinel(tb)
	group.Set("down-after-milliseconds", failureTimeout)

	return []*redistest.Server{group.Primary()}, group.Addrs()
}
