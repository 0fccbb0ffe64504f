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

// The different ways to lose the primary, once together with a Sentinel.
func TestSentinelFailover(t *testing.T) {
	t.Parallel()
	s := redistest.StartSentinel(t, redistest.Args("--requirepass", "secret"), redistest.TLS())
	option := []redis.DialOption{
		redis.DialPassword("secret"), redis.DialUseTLS(true), redis.DialTLSConfig(s.Servers[0].TLSConfig()),
	}
	pool := func() *redis.Pool {
		pool := &redis.Pool{MaxIdle: 8, MaxConnLifetime: 2 * time.Second, DialContext: func(ctx context.Context) (redis.Conn, error) {
			addr, err := PrimaryAddr(ctx, s.Name, s.Addrs(), option...)
			if err != nil {
				return nil, err
			}
			return redis.DialContext(ctx, "tcp", addr, option...)
		}}
		t.Cleanup(func() { _ = pool.Close() })
		return pool
	}
	for i, c := range []struct {
		name string
		lose func(primary *redistest.Server)
	}{
		{"killed", (*redistest.Server).Kill},
		{"silent with a Sentinel", func(primary *redistest.Server) {
			primary.Pause()
			s.Sentinels[0].Pause()
		}},
		{"demoted", func(primary *redistest.Server) {
			redistest.WaitFor(t, "a failover begins", func() bool { return s.Sentinels[1].Try("SENTINEL", "FAILOVER", s.Name) != nil })
			redistest.WaitFor(t, "another server is the primary", func() bool { return s.Primary() != primary })
		}},
	} {
		t.Run(c.name, func(t *testing.T) {
			if i > 0 {
				s.Heal()
			}
			primary := s.Primary()
			primary.Do(t, "FLUSHALL") // the keys of the last case
			servers := []*redistest.Server{primary}
			for _, server := range s.Servers {
				if server != primary {
					servers = append(servers, server)
				}
			}
			survives(t, servers, pool, func() { c.lose(primary) }, s.Primary)
		})
	}
}

func TestPrimaryAddr(t *testing.T) {
	t.Parallel()
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
	defer cancel()
	_, err := PrimaryAddr(ctx, "main", nil)
	wantText(t, err, "no Sentinel address is configured")

	server, down := redistest.Start(t), redistest.StartKilled(t)
	_, err = PrimaryAddr(ctx, "main", []string{server.Addr(), down.Addr()})
	wantText(t, err, "unknown command") // it is no Sentinel
	wantText(t, err, down.Addr())

	server.Pause()
	defer server.Resume()
	short, cancel := context.WithTimeout(ctx, 50*time.Millisecond)
	defer cancel()
	_, err = PrimaryAddr(short, "main", []string{server.Addr()})
	wantText(t, err, "no Sentinel")
}

// A Sentinel that was cut off from the others may name another primary, and answer first.
func TestPrimaryAddrOfMost(t *testing.T) {
	t.Parallel()
	right := "*2\r\n$9\r\n127.0.0.1\r\n$1\r\n1\r\n"
	wrong := "*2\r\n$9\r\n127.0.0.1\r\n$1\r\n2\r\n"
	for name, c := range map[string]struct {
		answers []string // one for each Sentinel; "" is silence
		want    string
	}{
		"two of three":        {[]string{wrong, right, right}, "127.0.0.1:1"},
		"one silent":          {[]string{"", right, right}, "127.0.0.1:1"},
		"two silent":          {[]string{"", right, ""}, "127.0.0.1:1"},
		"unknown to the rest": {[]string{"*-1\r\n", right, "*-1\r\n"}, "127.0.0.1:1"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				got, err := PrimaryAddr(t.Context(), "main", c.answers, answering(t))
				assert.Equal(t, got, c.want)
				assert.NoError(t, err)
			})
		})
	}
	_, err := PrimaryAddr(t.Context(), "main", []string{"*-1\r\n"}, answering(t))
	wantText(t, err, `knows no primary with the name "main"`)
}

// answering connects to Sentinels in memory. The address of each is the answer that it gives.
func answering(t *testing.T) redis.DialOption {
	return redis.DialContextFunc(func(_ context.Context, _, answer string) (net.Conn, error) {
		client, server := net.Pipe()
		go func() {
			defer server.Close()
			_, _ = server.Read(make([]byte, 1024)) // the question
			_, _ = server.Write([]byte(answer))
			<-t.Context().Done()
		}()
		return client, nil
	})
}
