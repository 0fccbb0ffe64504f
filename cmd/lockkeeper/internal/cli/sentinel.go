package cli

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/url"
	"strings"

	"github.com/redis/go-redis/v9"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/internal/redis/script"
	"github.com/lockkeeper/lockkeeper/internal/text"
)

// Sentinels returns the Sentinel addresses and the primary's name from the URL, or zero values for other topologies.
func (s *Server) Sentinels() (addresses []string, primary string) {
	if s.topology != Sentinel {
		return nil, ""
	}

	return s.hosts, s.primary
}

// SentinelUser returns the Sentinel username, or "".
func (s *Server) SentinelUser() string { return s.flags.sentinelUser }

// sentinelConfig returns the lock client's Sentinel configuration, or nil for other topologies.
func (s *Server) sentinelConfig() *lockkeeper.Sentinel {
	if s.topology != Sentinel {
		return nil
	}

	return &lockkeeper.Sentinel{
		Name: s.primary, Addrs: s.hosts, CredentialsProvider: s.sentinelLogin.credentials, Dial: s.dialer(),
	}
}

// AskSentinel calls ask with a connection to a Sentinel.
func (s *Server) AskSentinel(address string, ask func(*redis.SentinelClient) error) error {
	return s.ask(address, s.sentinelLogin, ask)
}

// ask calls its function with a connection to a Sentinel, or to a server that may be one.
func (s *Server) ask(address string, as login, ask func(*redis.SentinelClient) error) error {
	client := redis.NewSentinelClient(&redis.Options{
		Addr: address, CredentialsProvider: as.credentials, Dialer: s.dialer(),
		ContextTimeoutEnabled: true, MaxRetries: -1, DialerRetries: 1, DisableIdentity: true,
		DialTimeout: s.sentinelDialTimeout, ReadTimeout: s.sentinelTimeout, WriteTimeout: s.sentinelTimeout,
	})
	defer client.Close()

	return ask(client)
}

// primaryAddress returns the primary's address from the first Sentinel that responds, or "HOST:PORT".
func (s *Server) primaryAddress() string {
	address := "HOST:PORT"
	for _, sentinel := range s.hosts {
		err := s.AskSentinel(sentinel, func(c *redis.SentinelClient) error {
			parts, err := c.GetMasterAddrByName(context.Background(), s.primary).Result()
			if len(parts) == 2 {
				address = net.JoinHostPort(parts[0], parts[1])
			}

			return err
		})
		if err == nil {
			break
		}
	}

	return address
}

// CheckURL probes the hosts of a Sentinel or cluster URL, and returns an error if a response shows that the URL is
// wrong.
func (s *Server) CheckURL() error {
	if s.topology == OneServer {
		return nil
	}

	urlErr, _ := s.probeHosts()
	return urlErr
}

// probeHosts tries the URL's hosts until one responds. urlErr explains why that host can't be used as configured, or is
// nil.
func (s *Server) probeHosts() (urlErr error, responded bool) {
	ask := s.probeServer
	if s.topology == Sentinel {
		ask = s.probeSentinel
	}

	for _, address := range s.hosts {
		if urlErr, responded = ask(address); responded {
			break
		}
	}

	return urlErr, responded
}

// probeSentinel asks a Sentinel for the primary. If the host responds without an address, urlErr explains why.
func (s *Server) probeSentinel(address string) (urlErr error, responded bool) {
	var known []string
	err := s.AskSentinel(address, func(c *redis.SentinelClient) error {
		err := c.GetMasterAddrByName(context.Background(), s.primary).Err()
		if errors.Is(err, redis.Nil) {
			known = primariesIn(info(c, "sentinel"))
		}

		return err
	})
	var reply redis.Error
	switch {
	case errors.Is(err, redis.Nil):
		what := fmt.Sprintf("the Sentinel at %s monitors no primary named %s", address, text.QuoteName(s.primary))
		if len(known) > 0 {
			what += "; it monitors " + strings.Join(known, ", ")
		}

		return errors.New(what), true
	case errors.As(err, &reply) && script.LacksCommand(reply.Error()):
		kind := OneServer
		_ = s.ask(address, s.login, func(c *redis.SentinelClient) error {
			if strings.Contains(info(c, "cluster"), "cluster_enabled:1") {
				kind = Cluster
			}

			return nil
		})
		return fmt.Errorf("%s is a Redis server, not a Sentinel: use --redis %s", address, s.otherURL(kind, address)), true
	case errors.As(err, &reply):
		return fmt.Errorf("the Sentinel at %s rejected the request: %w; Sentinels have their own credentials: check %s and --redis-sentinel-user", address, reply, envSentinelPassword), true
	}

	return nil, err == nil
}

// probeServer reports whether a server responds, and returns an error if it turns out to be a Sentinel.
func (s *Server) probeServer(address string) (urlErr error, responded bool) {
	err := s.ask(address, s.login, func(c *redis.SentinelClient) error {
		text := info(c, "sentinel")
		if !strings.Contains(text, "sentinel_masters:") {
			return c.Ping(context.Background()).Err()
		}

		name := "NAME"
		if known := primariesIn(text); len(known) == 1 {
			name = url.PathEscape(known[0])
		}

		urlErr = fmt.Errorf("%s is a Sentinel: use --redis %s", address, s.otherURL(Sentinel, address+"/"+name))
		return nil
	})
	return urlErr, err == nil || errors.As(err, new(redis.Error))
}

// otherURL returns the URL of an address for another topology.
func (s *Server) otherURL(kind Topology, address string) string {
	return text.ShellWord(FormatURL(kind, address, s.server.TLSConfig))
}

// info returns a section of INFO, or "" if the command fails or is denied.
func info(c *redis.SentinelClient, section string) string {
	reply := redis.NewStringCmd(context.Background(), "info", section)
	_ = c.Process(context.Background(), reply)
	return reply.Val()
}

// primariesIn returns the names of the primaries in a Sentinel's INFO reply.
func primariesIn(info string) (names []string) {
	for line := range strings.Lines(info) { // master0:name=mymaster,status=ok,...
		if _, fields, ok := strings.Cut(line, ":name="); ok {
			name, _, _ := strings.Cut(fields, ",")
			names = append(names, text.Line(name))
		}
	}

	return names
}
