package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
	"github.com/lockkeeper/lockkeeper/lab/rig"
)

// The topologies of the servers.
const (
	onOneServer = "server"
	onSentinel  = "sentinel"
	onCluster   = "cluster"
)

// A group is a set of servers in which another one takes over when a primary fails: with three
// Sentinels, or as a Redis Cluster. For scenes on one server, it is that server with a replica. Only
// do and keys may be called by several goroutines at a time.
type group struct {
	tb        rig.StandaloneTB
	servers   []*redistest.Server
	sentinels []*redistest.Server
	first     []string // the first addresses of clients
	known     []route
	conns     map[*redistest.Server]*redistest.Conn

	cutOff, demote func(*redistest.Server)
	heal           func()

	primaries atomic.Pointer[[]*redistest.Server]
	whole     int64 // when all servers were last in order
	marks     map[*redistest.Server]mark
}

// A route is the real address of a server, and the one by which clients know it.
type route struct{ known, real string }

// A mark is the end of a server's file when the group was whole.
type mark struct {
	file string
	size int64
}

// groupArgs are the arguments of all servers. They keep the files of writes, also those that a
// server gives up for another's data: failOver compares them.
var groupArgs = []string{"--appendonly", "yes", "--appendfsync", "no", "--auto-aof-rewrite-percentage", "0", "--aof-disable-auto-gc", "yes"}

// pauseArgs soon stop a primary that is cut off from taking writes, as docs/operations/redis-failover.md advises.
var pauseArgs = []string{"--min-replicas-to-write", "1", "--min-replicas-max-lag", "1"}

// aloneFor is how long a primary that is cut off may go on to renew locks. A Config.FailoverPause
// is longer than the TTL by as much. In a cluster it is the node timeout. With Sentinels it is
// min-replicas-max-lag and 2 s, since a server counts the lag in whole seconds, once a second:
// https://github.com/redis/redis/blob/7.0/src/replication.c (refreshGoodSlavesCount)
var aloneFor = map[string]time.Duration{onSentinel: 3 * time.Second, onCluster: 2 * time.Second}

// startGroup starts the servers of a topology.
func startGroup(dir, topology string, pause time.Duration) (*group, error) {
	g := &group{tb: rig.StandaloneTB{Dir: dir}, conns: make(map[*redistest.Server]*redistest.Conn)}
	args := groupArgs
	if pause > 0 && topology == onSentinel { // a cluster stops a primary that is cut off by itself
		args = append(args[:len(args):len(args)], pauseArgs...)
	}

	err := g.tb.Try(func() {
		if topology == onOneServer {
			primary, replica := redistest.StartReplicated(&g.tb, redistest.Args(args...))
			g.servers, g.first, g.heal = []*redistest.Server{primary, replica}, []string{primary.Addr()}, func() {}
			return
		}

		if topology == onSentinel {
			s := redistest.StartSentinel(&g.tb, redistest.Partitionable(), redistest.Args(args...))
			g.servers, g.first, g.cutOff, g.demote, g.heal = s.Servers, s.Addrs(), s.CutOff, s.Demote, s.Heal
			g.sentinels = s.Sentinels
			for _, sentinel := range s.Sentinels {
				// With this, the Sentinels demote a returning primary within a second instead of
				// ten.
				sentinel.Do(&g.tb, "SENTINEL", "DEBUG", "info-period", "1000")
				// On a busy machine, half a second of silence is no failure. Overlapping
				// failovers can leave the Sentinels in disagreement.
				sentinel.Do(&g.tb, "SENTINEL", "SET", s.Name, "down-after-milliseconds", "1500")
				g.known = append(g.known, route{sentinel.Addr(), sentinel.Addr()})
			}

			return
		}

		// On a busy machine, nodes with a timeout of a second keep taking each other for failed.
		args = append(args[:len(args):len(args)], "--cluster-node-timeout", strconv.FormatInt(aloneFor[onCluster].Milliseconds(), 10))
		c := redistest.StartFailoverCluster(&g.tb, redistest.Partitionable(), redistest.Args(args...))
		g.servers, g.cutOff, g.demote, g.heal = c.Servers, c.CutOff, c.Demote, c.Heal
		for _, node := range c.Servers {
			g.first = append(g.first, node.PeerAddr())
		}
	})
	for _, s := range g.servers {
		g.known = append(g.known, route{s.PeerAddr(), s.Addr()})
		g.conns[s] = redistest.NewConn(s.Addr())
	}

	if err == nil {
		err = g.look()
	}

	if err != nil {
		g.close()
		return nil, err
	}

	return g, nil
}

// primaryOf returns the address of a server's primary, or "" if the server is a primary. It asks
// until the server answers, since a server closes its connections when its role changes.
func (g *group) primaryOf(ctx context.Context, s *redistest.Server) (string, error) {
	for {
		reply, err := g.conns[s].Do(ctx, "ROLE")
		role, _ := reply.([]any)
		switch {
		case err == nil && len(role) > 2 && role[0] == "slave":
			return fmt.Sprintf("%v:%v", role[1], role[2]), nil
		case err == nil || ctx.Err() != nil:
			return "", err
		}

		pause(ctx, 10*time.Millisecond)
	}
}

// look finds the primaries, and sets the marks. The group must be whole.
func (g *group) look() error {
	ctx, cancel := context.WithTimeout(context.Background(), 30*time.Second)
	defer cancel()

	var found []*redistest.Server
	marks := make(map[*redistest.Server]mark)
	for _, s := range g.servers {
		of, err := g.primaryOf(ctx, s)
		if err != nil {
			return err
		}

		if of == "" {
			found = append(found, s)
		}

		file, err := lastWrites(s.Dir())
		if err != nil {
			return err
		}

		info, err := os.Stat(file)
		if err != nil {
			return err
		}

		marks[s] = mark{file, info.Size()}
	}

	g.primaries.Store(&found)
	g.whole, g.marks = monotonic(), marks
	return nil
}

// do runs one command on the primary that has the key. It fails while that primary is being
// replaced.
func (g *group) do(ctx context.Context, args ...string) (reply any, err error) {
	err = errors.New("there is no primary")
	for _, p := range *g.primaries.Load() {
		reply, err = g.conns[p].Do(ctx, args...)
		if err == nil || !strings.Contains(err.Error(), "MOVED") {
			return reply, err
		}
	}

	return nil, err
}

// keys returns all keys.
func (g *group) keys(ctx context.Context) (all []string, err error) {
	for _, p := range *g.primaries.Load() {
		keys, err := keysOf(ctx, g.conns[p])
		if err != nil {
			return nil, err
		}

		all = append(all, keys...)
	}

	return all, nil
}

// routes returns the first addresses of clients, and the routes to all servers.
func (g *group) routes() (first []string, all []route) { return g.first, g.known }

// close ends all servers for good.
func (g *group) close() {
	for _, conn := range g.conns {
		conn.Close()
	}

	g.tb.End()
}
