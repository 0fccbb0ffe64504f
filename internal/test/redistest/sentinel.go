package redistest

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"
)

// SentinelName is the master name that StartSentinel configures.
const SentinelName = "lockkeeper"

// A Sentinel is one primary with two replicas, and three Sentinels that replace the primary when
// it has been unresponsive for 1.5 s. The methods are for the test's goroutine.
type Sentinel struct {
	Name      string
	Servers   []*Server // the first one begins as the primary
	Sentinels []*Server

	tb testing.TB
}

// StartSentinel starts the six processes with the same options, a password and TLS included. It
// returns when the replicas have all data, and the Sentinels know each other and the replicas.
// With -short it skips the test.
func StartSentinel(tb testing.TB, opts ...Option) *Sentinel {
	tb.Helper()
	SkipFailoverIfShort(tb)
	s := &Sentinel{Name: SentinelName, tb: tb}
	for i := range 3 {
		s.Servers = append(s.Servers, Start(tb, append(slices.Clip(opts), withReplication)...))
		if i > 0 {
			s.Servers[i].follow(s.Servers[0])
		}
	}

	for range 3 {
		s.Sentinels = append(s.Sentinels, Start(tb, append(slices.Clip(opts), asSentinelOf(s.Servers[0]))...))
	}

	s.shortenTimers()
	s.WaitForStable()
	return s
}

// SkipFailoverIfShort skips a test with -short. The lab's programs have a TB of their own, and no flag -short.
func SkipFailoverIfShort(tb testing.TB) {
	tb.Helper()
	if _, isTest := tb.(*testing.T); isTest && testing.Short() {
		tb.Skip("make test-all runs the failovers")
	}
}

// StartReplicated starts a primary and a synced replica. There is no automatic failover: call Replace instead.
func StartReplicated(tb testing.TB, opts ...Option) (primary, replica *Server) {
	tb.Helper()
	opts = append(slices.Clip(opts), withReplication)
	primary, replica = Start(tb, opts...), Start(tb, opts...)
	replica.follow(primary)
	written := make(progress)
	WaitFor(tb, "the replica has all data", func() bool {
		time.Sleep(10 * time.Millisecond)
		return written.reached(primary, 1)
	})

	return primary, replica
}

// Replace promotes s to primary. If old is still running, it becomes a replica of s, and its clients stay connected.
func (s *Server) Replace(old *Server) {
	s.tb.Helper()
	s.Do(s.tb, "REPLICAOF", "NO", "ONE")
	if len(running([]*Server{old})) == 1 {
		old.follow(s)
	}
}

// withReplication configures a server for replication. As a primary, it starts syncing without delay, and pings often
// enough for replicas to detect its failure within seconds.
func withReplication(s *Server) {
	s.args = append(s.args, "--repl-diskless-sync-delay", "0", "--repl-ping-replica-period", "1")
	if s.findPassword(); s.password != "" {
		s.args = append(s.args, "--masterauth", s.password)
	}
}

// asSentinelOf configures a server as a Sentinel for primary. A Sentinel requires a writable config file.
func asSentinelOf(primary *Server) Option {
	return func(s *Server) {
		s.config = filepath.Join(s.dir, "sentinel.conf")
		lines := []string{
			"sentinel monitor " + SentinelName + " 127.0.0.1 " + strconv.Itoa(primary.peerPort()) + " 2",
			// After a failover, a Sentinel can wait 1 s before it connects to the new primary (sentinelReconnectInstance
			// in Redis's sentinel.c). With a shorter timeout, it may consider that server down, and fail over again.
			"sentinel down-after-milliseconds " + SentinelName + " 1500",
			"sentinel failover-timeout " + SentinelName + " 2000",
		}
		if primary.password != "" {
			lines = append(lines, "sentinel auth-pass "+SentinelName+" "+primary.password)
		}

		if err := os.WriteFile(s.config, []byte(strings.Join(lines, "\n")+"\n"), 0o600); err != nil {
			s.tb.Fatalf("redistest: %v", err)
		}
	}
}

// follow makes s a replica. The command may fail, since a Sentinel may do the same just now, and
// close all connections.
func (s *Server) follow(primary *Server) {
	s.Try("REPLICAOF", "127.0.0.1", strconv.Itoa(primary.peerPort()))
}

// A progress records each primary's replication offset at the time of the first check.
type progress map[*Server]int

var replicaOffset = regexp.MustCompile(`state=online,offset=(\d+)`)

// reached reports whether the given number of replicas have reached the recorded offset. Being online isn't enough:
// after the initial sync, a replica receives no more data until it sends an acknowledgment.
func (p progress) reached(s *Server, replicas int) bool {
	info, _ := s.Try("INFO", "replication").(string)
	if _, asked := p[s]; !asked {
		_, rest, _ := strings.Cut(info, "master_repl_offset:")
		digits, _, _ := strings.Cut(rest, "\r")
		p[s], _ = strconv.Atoi(digits)
	}

	for _, match := range replicaOffset.FindAllStringSubmatch(info, -1) {
		if offset, _ := strconv.Atoi(match[1]); offset > 0 && offset >= p[s] {
			replicas--
		}
	}

	return replicas == 0
}

// shortenTimers shortens the Sentinels' hello interval from 2 s to 100 ms, and their TILT period from 30 s to 1 s. It has no
// effect before Redis 7.
func (s *Sentinel) shortenTimers() {
	s.tb.Helper()
	for _, sentinel := range s.Sentinels {
		sentinel.Try("SENTINEL", "DEBUG", "publish-period", "100", "tilt-period", "1000")
	}
}

// Set runs SENTINEL SET on every Sentinel. Option names and values alternate.
func (s *Sentinel) Set(options ...string) {
	s.tb.Helper()
	for _, sentinel := range s.Sentinels {
		sentinel.Do(s.tb, append([]string{"SENTINEL", "SET", s.Name}, options...)...)
	}
}

// Addrs returns the addresses of the Sentinels, for clients.
func (s *Sentinel) Addrs() []string { return addrs(s.Sentinels) }

func addrs(servers []*Server) []string {
	var list []string
	for _, s := range servers {
		list = append(list, s.Addr())
	}

	return list
}

// Primary returns the server that is the primary according to itself and to all running
// Sentinels. It waits for the end of a failover in progress.
func (s *Sentinel) Primary() *Server {
	s.tb.Helper()
	var primary *Server
	WaitFor(s.tb, "there is one primary", func() bool {
		time.Sleep(10 * time.Millisecond)
		ports := make(map[string]bool)
		for _, sentinel := range running(s.Sentinels) {
			addr, _ := sentinel.Try("SENTINEL", "GET-MASTER-ADDR-BY-NAME", s.Name).([]any)
			ports[fmt.Sprint(addr)] = true
		}

		for _, server := range running(s.Servers) {
			if ports[fmt.Sprintf("[127.0.0.1 %d]", server.peerPort())] && server.isPrimary() {
				primary = server
			}
		}

		return len(ports) == 1 && primary != nil
	})

	return primary
}

// Heal restores paused, killed and partitioned servers. It waits until all Sentinels see a primary with two synced
// replicas, so that another failover is possible.
func (s *Sentinel) Heal() {
	s.tb.Helper()
	primary := s.Primary()
	join(s.Servers)
	for _, server := range s.Servers {
		if server.revive() && server != primary {
			server.follow(primary)
		}
	}

	for _, sentinel := range s.Sentinels {
		sentinel.revive()
	}

	s.shortenTimers()
	s.WaitForStable()
}

// WaitForStable waits until the next failover is possible. On a busy host the Sentinels may start one
// meanwhile.
func (s *Sentinel) WaitForStable() {
	s.tb.Helper()
	written := make(progress)
	WaitFor(s.tb, "the replicas follow the primary, and the Sentinels know all others", func() bool {
		time.Sleep(10 * time.Millisecond)
		primary := s.Primary()
		return written.reached(primary, len(s.Servers)-1) &&
			!slices.ContainsFunc(s.Sentinels, func(sentinel *Server) bool { return !s.seesAllHealthy(sentinel, primary) })
	})
}

// seesAllHealthy reports whether a Sentinel considers all the other servers healthy.
func (s *Sentinel) seesAllHealthy(sentinel, primary *Server) bool {
	master := pairs(sentinel.Try("SENTINEL", "MASTER", s.Name))
	if master["port"] != strconv.Itoa(primary.peerPort()) || master["flags"] != "master" {
		return false
	}

	for kind, flags := range map[string]string{"REPLICAS": "slave", "SENTINELS": "sentinel"} {
		others, _ := sentinel.Try("SENTINEL", kind, s.Name).([]any)
		if len(others) != 2 || slices.ContainsFunc(others, func(other any) bool { return pairs(other)["flags"] != flags }) {
			return false
		}
	}

	return true
}

// pairs makes a map of a reply in which names and values alternate.
func pairs(reply any) map[string]string {
	list, _ := reply.([]any)
	m := make(map[string]string)
	for i := 0; i+1 < len(list); i += 2 {
		m[fmt.Sprint(list[i])] = fmt.Sprint(list[i+1])
	}

	return m
}

// running returns the servers that are neither killed nor paused nor cut off.
func running(servers []*Server) []*Server {
	return slices.DeleteFunc(slices.Clone(servers), func(s *Server) bool { return s.process == nil || s.partitioned || s.stopped() })
}

// revive restarts or resumes a server, and reports whether that was needed.
func (s *Server) revive() bool {
	s.tb.Helper()
	switch {
	case s.process == nil:
		s.Restart()
	case s.stopped():
		s.Resume()
	default:
		return false
	}

	return true
}

// isPrimary asks the server for its role.
func (s *Server) isPrimary() bool {
	role, _ := s.Try("ROLE").([]any)
	return len(role) > 0 && role[0] == "master"
}
