package redistest

import (
	"fmt"
	"strconv"
	"time"
)

// Partitionable lets CutOff separate a server of StartSentinel or StartFailoverCluster from the others, while
// clients still reach it at Addr. The servers know each other by the addresses of proxies,
// which Sentinels and cluster nodes tell to clients as well: see PeerAddr. It needs Redis 7 and
// Linux, where all of 127.0.0.0/8 can be bound.
func Partitionable() Option {
	return func(s *Server) {
		s.front = []*Proxy{NewProxy(s.tb, ""), NewProxy(s.tb, "")}
	}
}

// source is the address from which a server with the option Apart connects to the others.
func (s *Server) source() string { return fmt.Sprintf("127.1.%d.%d", s.port>>8, s.port&0xff) }

// apartArgs points the proxies to the ports of the server, and returns the server's arguments for
// them. A Sentinel needs none: it is never cut off, and tells others the address that it connects
// from.
func (s *Server) apartArgs() []string {
	if s.front == nil || s.config != "" {
		return nil
	}

	s.front[0].Redirect(s.Addr())
	s.front[1].Redirect("127.0.0.1:" + strconv.Itoa(s.port+busOffset))
	port, bus := strconv.Itoa(portOf(s.front[0])), strconv.Itoa(portOf(s.front[1]))
	return []string{"--bind-source-addr", s.source(), "--replica-announce-ip", "127.0.0.1", "--replica-announce-port", port,
		"--cluster-announce-ip", "127.0.0.1", "--cluster-announce-port", port, "--cluster-announce-bus-port", bus}
}

// busOffset is the distance from the port of a cluster node to the one for other nodes.
const busOffset = 10000

// peerPort is the port by which the other servers know this one.
func (s *Server) peerPort() int {
	if s.front == nil {
		return s.port
	}

	return portOf(s.front[0])
}

// PeerAddr returns the address by which the other servers know this one, and tell clients of it.
// It is Addr without the option Apart.
func (s *Server) PeerAddr() string { return "127.0.0.1:" + strconv.Itoa(s.peerPort()) }

// cutOff drops everything that a server and the others send to each other, until join.
func cutOff(servers []*Server, alone *Server) {
	alone.tb.Helper()
	if alone.front == nil {
		alone.tb.Fatal("redistest: CutOff needs the option Apart")
	}

	alone.alone = true
	for _, s := range servers {
		for _, proxy := range s.front {
			if s == alone {
				proxy.DropTraffic()
			} else {
				proxy.DropTrafficFrom(alone.source())
			}
		}
	}
}

func join(servers []*Server) {
	for _, s := range servers {
		s.alone = false
		for _, proxy := range s.front {
			proxy.Heal()
		}
	}
}

// CutOff separates a server from the others and from the Sentinels, until Heal. Clients that are
// connected to it go on.
func (s *Sentinel) CutOff(server *Server) { cutOff(s.Servers, server) }

// CutOff separates a node from the others, until Heal. Clients still reach it.
func (c *Cluster) CutOff(node *Server) { cutOff(c.Servers, node) }

// Demote has the Sentinels replace the primary although nothing is wrong with it.
func (s *Sentinel) Demote(primary *Server) {
	demote(primary, func() { s.Sentinels[0].Try("SENTINEL", "FAILOVER", s.Name) })
}

// Demote has the replica of a primary take over although nothing is wrong.
func (c *Cluster) Demote(primary *Server) {
	demote(primary, func() {
		for _, node := range c.Servers {
			if role, _ := node.Try("ROLE").([]any); len(role) > 2 && role[0] == "slave" && role[2] == int64(primary.peerPort()) {
				node.Try("CLUSTER", "FAILOVER")
			}
		}
	})
}

// demote repeats the request for a failover until one has happened: on a busy machine the servers
// give up after some seconds.
func demote(primary *Server, ask func()) {
	primary.tb.Helper()
	var asked time.Time
	WaitFor(primary.tb, "the primary is demoted", func() bool {
		if time.Since(asked) > 6*time.Second {
			ask()
			asked = time.Now()
		}

		time.Sleep(10 * time.Millisecond)
		return !primary.isPrimary()
	})
}
