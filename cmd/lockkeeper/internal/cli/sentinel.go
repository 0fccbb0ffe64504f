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

// Sentinels returns the addresses of the Sentinels in the URL, and their name for the primary. Without
// Sentinels it returns nothing.
func (s *Server) Sentinels() (addresses []string, primary string) {
	if s.topology != Sentinel {
		return nil, ""
	}

	return s.hosts, s.primary
}

// SentinelUser returns the name of the user at the Sentinels, or "".
func (s *Server) SentinelUser() string { return s.flags.sentinelUser }

// sentinelConfig returns the setting of a lock client for the Sentinels in the URL, or nil.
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

// primaryAddress returns the primary's address from the first Sentinel that answers, or "HOST:PORT".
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

// CheckURL returns the mistake in a URL with several hosts, or nil if the hosts show none.
func (s *Server) CheckURL() error {
	if s.topology == OneServer {
		return nil
	}

	wrong, _ := s.askHosts()
	return wrong
}

// askHosts asks the hosts in the URL until one answers. wrong is the reason why that host can't lead to
// the locks, or nil.
func (s *Server) askHosts() (wrong error, answered bool) {
	ask := s.askServer
	if s.topology == Sentinel {
		ask = s.askForPrimary
	}

	for _, address := range s.hosts {
		if wrong, answered = ask(address); answered {
			break
		}
	}

	return wrong, answered
}

// askForPrimary returns the reason why a Sentinel names no primary, and whether it has answered.
func (s *Server) askForPrimary(address string) (wrong error, answered bool) {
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

// askServer returns an error if a server is a Sentinel, and whether it has answered.
func (s *Server) askServer(address string) (wrong error, answered bool) {
	err := s.ask(address, s.login, func(c *redis.SentinelClient) error {
		text := info(c, "sentinel")
		if !strings.Contains(text, "sentinel_masters:") {
			return c.Ping(context.Background()).Err()
		}

		name := "NAME"
		if known := primariesIn(text); len(known) == 1 {
			name = url.PathEscape(known[0])
		}

		wrong = fmt.Errorf("%s is a Sentinel: use --redis %s", address, s.otherURL(Sentinel, address+"/"+name))
		return nil
	})
	var reply redis.Error
	return wrong, err == nil || errors.As(err, &reply)
}

// otherURL returns the URL of an address for another topology.
func (s *Server) otherURL(kind Topology, address string) string {
	return text.ShellWord(FormatURL(kind, address, s.server.TLSConfig))
}

// info returns a section of INFO, or "" if the user may not ask for it.
func info(c *redis.SentinelClient, section string) string {
	reply := redis.NewStringCmd(context.Background(), "info", section)
	_ = c.Process(context.Background(), reply)
	return reply.Val()
}

// primariesIn returns a Sentinel's names for its primaries.
func primariesIn(info string) (names []string) {
	for line := range strings.Lines(info) { // master0:name=mymaster,status=ok,...
		if _, fields, ok := strings.Cut(line, ":name="); ok {
			name, _, _ := strings.Cut(fields, ",")
			names = append(names, text.Line(name))
		}
	}

	return names
}
