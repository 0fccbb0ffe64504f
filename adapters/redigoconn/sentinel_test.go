package redigoconn

import (
	"context"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gomodule/redigo/redis"

	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
)

func TestSentinelFailover(t *testing.T) {
	t.Parallel()
	s := redistest.StartSentinel(t, redistest.Args("--requirepass", "secret"), redistest.TLS())
	option := []redis.DialOption{
		redis.DialPassword("secret"), redis.DialUseTLS(true), redis.DialTLSConfig(s.Servers[0].TLSConfig()),
	}
	dial := func(ctx context.Context) (redis.Conn, error) {
		addr, err := PrimaryAddr(ctx, s.Name, s.Addrs(), option...)
		if err != nil {
			return nil, err
		}
		return redis.DialContext(ctx, "tcp", addr, option...)
	}
	newPool := func() *redis.Pool {
		pool := &redis.Pool{MaxIdle: 8, MaxConnLifetime: 2 * time.Second, DialContext: dial}
		t.Cleanup(func() { _ = pool.Close() })
		return pool
	}

	for i, tt := range []struct {
		name string
		fail func(primary *redistest.Server)
	}{
		{name: "killed", fail: (*redistest.Server).Kill},
		{name: "unresponsive along with a Sentinel", fail: func(primary *redistest.Server) {
			primary.Pause()
			s.Sentinels[0].Pause()
		}},
		{name: "demoted", fail: func(primary *redistest.Server) {
			redistest.WaitFor(t, "a failover begins", func() bool {
				return s.Sentinels[1].Try("SENTINEL", "FAILOVER", s.Name) != nil
			})
			redistest.WaitFor(t, "a replica is promoted", func() bool { return s.Primary() != primary })
		}},
	} {
		t.Run(tt.name, func(t *testing.T) {
			if i > 0 {
				s.Heal()
			}
			primary := s.Primary()
			primary.Do(t, "FLUSHALL") // the keys of the previous case
			servers := []*redistest.Server{primary}
			for _, server := range s.Servers {
				if server != primary {
					servers = append(servers, server)
				}
			}
			fail := func() { tt.fail(primary) }

			assertRecovery(t, failover{servers: servers, newPool: newPool, fail: fail, newPrimary: s.Primary})
		})
	}
}

func TestPrimaryAddrExplainsFailures(t *testing.T) {
	t.Parallel()
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
	defer cancel()

	_, err := PrimaryAddr(ctx, "main", nil)
	assert.ErrorContains(t, err, "no Sentinel address is configured")

	server, down := redistest.Start(t), redistest.StartKilled(t)
	_, err = PrimaryAddr(ctx, "main", []string{server.Addr(), down.Addr()})
	assert.ErrorContains(t, err, "unknown command") // the server is not a Sentinel
	assert.ErrorContains(t, err, down.Addr())

	server.Pause()
	defer server.Resume()
	short, cancel := context.WithTimeout(ctx, 50*time.Millisecond)
	defer cancel()
	_, err = PrimaryAddr(short, "main", []string{server.Addr()})
	assert.ErrorContains(t, err, "no Sentinel")
}

// A Sentinel that is partitioned from the others may name a stale primary, and reply first.
func TestPrimaryAddrFollowsTheMajority(t *testing.T) {
	t.Parallel()
	const (
		current = "*2\r\n$9\r\n127.0.0.1\r\n$1\r\n1\r\n"
		stale   = "*2\r\n$9\r\n127.0.0.1\r\n$1\r\n2\r\n"
		unknown = "*-1\r\n"
		noReply = ""
	)
	for name, replies := range map[string][]string{
		"two of three":        {stale, current, current},
		"one unresponsive":    {noReply, current, current},
		"two unresponsive":    {noReply, current, noReply},
		"unknown to the rest": {unknown, current, unknown},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				got, err := PrimaryAddr(t.Context(), "main", replies, dialMockSentinels(t))

				assert.NoError(t, err)
				assert.Equal(t, got, "127.0.0.1:1")
			})
		})
	}

	_, err := PrimaryAddr(t.Context(), "main", []string{unknown}, dialMockSentinels(t))
	assert.ErrorContains(t, err, `knows no primary with the name "main"`)
}

// dialMockSentinels connects to in-memory Sentinels. Each one sends its own "address" as its reply.
func dialMockSentinels(t *testing.T) redis.DialOption {
	return redis.DialContextFunc(func(_ context.Context, _, reply string) (net.Conn, error) {
		client, server := net.Pipe()
		go func() {
			defer server.Close()
			_, _ = server.Read(make([]byte, 1024)) // the request
			_, _ = server.Write([]byte(reply))
			<-t.Context().Done()
		}()
		return client, nil
	})
}
