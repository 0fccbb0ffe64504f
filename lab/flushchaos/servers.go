package main

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
	"github.com/lockkeeper/lockkeeper/lab/rig"
)

// A topology is a value of -take or -follow.
type topology string

const (
	oneServer topology = "server"
	sentinel  topology = "sentinel"
	cluster   topology = "cluster"
)

// An access says how a client reaches Redis.
type access struct {
	Servers   []string          `json:"servers"`
	Sentinels []string          `json:"sentinels"`
	Proxies   map[string]string `json:"proxies"` // by the addresses of the servers
}

func (a access) newClient() redis.UniversalClient {
	o := &redis.UniversalOptions{Addrs: a.Servers, Dialer: func(ctx context.Context, network, addr string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, network, cmp.Or(a.Proxies[addr], addr))
	}}
	if a.Sentinels != nil {
		o.Addrs, o.MasterName = a.Sentinels, redistest.SentinelName
	}

	return redis.NewUniversalClient(o)
}

func (a access) sentinelConfig() *lockkeeper.Sentinel {
	if a.Sentinels == nil {
		return nil
	}

	return &lockkeeper.Sentinel{Name: redistest.SentinelName, Addrs: a.Sentinels}
}

// servers are the Redis of a takeRun, and its faults.
type servers struct {
	tb     rig.StandaloneTB
	access access
	faults []fault

	nodes   []*redistest.Server // of one server or a cluster
	cluster *redistest.Cluster
	hotKeys []string // their slots and primaries get the faults of a cluster
}

// startServers starts Redis. The caller must call tb.End, even after an error.
func startServers(t topology, dir string, hotKeys []string) (*servers, error) {
	s := &servers{tb: rig.StandaloneTB{Dir: dir}, hotKeys: hotKeys}
	start := map[topology]func(){oneServer: s.startOne, sentinel: s.startSentinel, cluster: s.startCluster}[t]
	if start == nil {
		return s, fmt.Errorf("unknown kind of Redis %q: use %s, %s or %s", t, oneServer, sentinel, cluster)
	}

	return s, s.tb.Try(start)
}

func (s *servers) newFault(name string, strike func(n *nemesis)) fault {
	return fault{name, func(n *nemesis, _ context.Context) error { return s.tb.Try(func() { strike(n) }) }}
}

func (s *servers) addFault(name string, strike func(n *nemesis)) {
	s.faults = append(s.faults, s.newFault(name, strike))
}

func (s *servers) startOne() {
	server := redistest.Start(&s.tb, redistest.Args("--appendonly", "yes", "--appendfsync", "always"))
	s.access.Servers, s.nodes = []string{server.Addr()}, []*redistest.Server{server}
	s.addFault("Redis killed", func(*nemesis) {
		server.Kill()
		server.Restart()
	})
}

func (s *servers) startSentinel() {
	group := redistest.StartSentinel(&s.tb)
	// With half a second, the Sentinels can give up a new primary at once, and then promote a replica of the one
	// before. Then Redis really goes back in time, and the job holds.
	group.Set("down-after-milliseconds", "2000", "failover-timeout", "5000")

	s.access.Sentinels = group.Addrs()
	for _, server := range group.Servers {
		s.access.Servers = append(s.access.Servers, server.Addr())
	}

	s.addFault("failover: SENTINEL FAILOVER", func(*nemesis) {
		old := group.Primary()
		redistest.WaitFor(&s.tb, "a Sentinel has made a failover", func() bool {
			group.Sentinels[0].Try("SENTINEL", "FAILOVER", group.Name) // it refuses while one is going on
			time.Sleep(time.Second)
			return group.Primary() != old
		})
		group.Heal()
	})
	s.addFault("failover: primary killed", func(*nemesis) {
		group.Primary().Kill()
		group.Heal()
	})
}

func (s *servers) startCluster() {
	c := redistest.StartFailoverCluster(&s.tb)
	s.access.Servers, s.nodes, s.cluster = c.Addrs(), c.Servers, c
	s.addFault("slot moved", func(n *nemesis) {
		key := s.anyHotKey(n)
		from := c.Primary(key)
		to := from
		for to == from {
			to = c.Primary(fmt.Sprint(n.rng.Int()))
		}

		isFirst := func(string) bool { return n.rng.IntN(2) == 0 }
		c.MoveSlotInTwoSteps(key, to, isFirst, func() { time.Sleep(2 * passEvery) }) // pipelines meet the half-moved slot
	})
	s.addFault("failover: primary killed inside a pipeline", func(n *nemesis) {
		key := s.anyHotKey(n)
		primary := c.Primary(key)
		primary.Do(&s.tb, "CLIENT", "PAUSE", "120000", "WRITE")
		time.Sleep(2 * passEvery) // the other primaries run their parts of the next pipeline
		primary.Kill()
		c.Primary(key) // waits for the new one
		c.Heal()
	})
	s.addFault("failover: primary killed", func(n *nemesis) {
		key := s.anyHotKey(n)
		primary := c.Primary(key)
		if n.fleet.follows {
			primary.Do(&s.tb, "CLIENT", "PAUSE", "120000", "WRITE")
			c.Heal() // waits until the replica has all writes
		}

		primary.Kill()
		c.Primary(key) // waits for the new one
		c.Heal()
	})
}

func (s *servers) anyHotKey(n *nemesis) string { return s.hotKeys[n.rng.IntN(len(s.hotKeys))] }
