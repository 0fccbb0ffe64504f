package redistest

import (
	"fmt"
	"strconv"
	"time"
)

// Partitionable allows CutOff to partition a server of StartSentinel or StartFailoverCluster from its peers, while
// clients can still reach it at Addr. Peers connect through proxies, whose addresses are also advertised to clients
// (see PeerAddr). It requires Redis 7 and Linux, where all of 127.0.0.0/8 can be bound.
func Partitionable() Option {
	return func(s *Server) {
		s.peerProxies = []*Proxy{NewProxy(s.tb, ""), NewProxy(s.tb, "")}
	}
}

// source is the address from which a server with the option Partitionable connects to the others.
func (s *Server) source() string { return fmt.Sprintf("127.1.%d.%d", s.port>>8, s.port&0xff) }

// partitionArgs points the proxies at the server and returns the flags that advertise them. A Sentinel needs none: it
// is never partitioned, and it advertises its source address.
func (s *Server) partitionArgs() []string {
	if s.peerProxies == nil || s.config != "" {
		return nil
	}

	s.peerProxies[0].Redirect(s.Addr())
	s.peerProxies[1].Redirect("127.0.0.1:" + strconv.Itoa(s.port+busOffset))
	port, bus := strconv.Itoa(portOf(s.peerProxies[0])), strconv.Itoa(portOf(s.peerProxies[1]))
	return []string{"--bind-source-addr", s.source(), "--replica-announce-ip", "127.0.0.1", "--replica-announce-port", port,
		"--cluster-announce-ip", "127.0.0.1", "--cluster-announce-port", port, "--cluster-announce-bus-port", bus}
}

// busOffset is the offset from a node's client port to its cluster bus port.
const busOffset = 10000

// peerPort returns the port advertised to peers.
func (s *Server) peerPort() int {
	if s.peerProxies == nil {
		return s.port
	}

	return portOf(s.peerProxies[0])
}

// PeerAddr returns the address advertised to peers and clients. It equals Addr unless the server is Partitionable.
func (s *Server) PeerAddr() string { return "127.0.0.1:" + strconv.Itoa(s.peerPort()) }

// cutOff drops everything that a server and the others send to each other, until join.
func cutOff(servers []*Server, alone *Server) {
	alone.tb.Helper()
	if alone.peerProxies == nil {
		alone.tb.Fatal("redistest: CutOff requires the Partitionable option")
	}

	alone.partitioned = true
	for _, s := range servers {
		for _, proxy := range s.peerProxies {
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
		s.partitioned = false
		for _, proxy := range s.peerProxies {
			proxy.Heal()
		}
	}
}

// CutOff partitions a server from its peers and the Sentinels until Heal. Its clients stay connected.
func (s *Sentinel) CutOff(server *Server) { cutOff(s.Servers, server) }

// CutOff separates a node from the others, until Heal. Clients still reach it.
func (c *Cluster) CutOff(node *Server) { cutOff(c.Servers, node) }

// Demote makes the Sentinels fail over from a healthy primary.
func (s *Sentinel) Demote(primary *Server) {
	demote(primary, func() { s.Sentinels[0].Try("SENTINEL", "FAILOVER", s.Name) })
}

// Demote fails over from a healthy primary to its replica.
func (c *Cluster) Demote(primary *Server) {
	demote(primary, func() {
		for _, node := range c.Servers {
			if role, _ := node.Try("ROLE").([]any); len(role) > 2 && role[0] == "slave" && role[2] == int64(primary.peerPort()) {
				node.Try("CLUSTER", "FAILOVER")
			}
		}
	})
}

// demote keeps requesting a failover until one happens, because an attempt can time out on a busy host.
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
