package main

import (
	"context"
	"errors"
	"log/slog"
	"time"

	"github.com/redis/rueidis"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/adapters/goredisconn"
	"github.com/lockkeeper/lockkeeper/adapters/rueidisconn"
)

// closeWithin is how long closing a client may take.
const closeWithin = 2 * time.Second

func lockkeeperSystems() []system {
	keys := oneKey(lockkeeper.DefaultPrefix + "%s")
	all := []system{
		{
			name: "lockkeeper-rueidis", kind: ours, raw: "raw-rueidis", setting: "defaults of both",
			keys: keys, open: openLockkeeperOnRueidis(rueidis.ClientOption{}, defaultConfig),
		},
		{
			name: "lockkeeper-rueidis-tuned", kind: ours, raw: "raw-rueidis-tuned",
			setting: "one connection (PipelineMultiplex -1), MaxFlushDelay 20 µs, DisableCache",
			keys:    keys, open: openLockkeeperOnRueidis(tunedRueidis(), defaultConfig),
		},
		{
			name: "lockkeeper-goredis", kind: ours, raw: "raw-goredis", setting: "defaults of both",
			keys: keys, open: openLockkeeperOnGoRedis(defaultConfig),
		},
	}
	for i := range all {
		all[i].hasSemaphore, all[i].hasMulti, all[i].isShared = true, true, true
	}

	return all
}

// A configFunc returns Lockkeeper's settings for the servers at addr.
type configFunc func(addr string, ttl time.Duration) lockkeeper.Config

func defaultConfig(_ string, ttl time.Duration) lockkeeper.Config { return lockkeeper.Config{TTL: ttl} }

func openLockkeeperOnGoRedis(config configFunc) func(addr string, ttl time.Duration) (session, error) {
	return func(addr string, ttl time.Duration) (session, error) {
		rdb := newGoRedis(addr)
		return newLockkeeper(goredisconn.New(rdb), goRedisApplication{rdb}, config(addr, ttl), func() { _ = rdb.Close() })
	}
}

func openLockkeeperOnRueidis(options rueidis.ClientOption, config configFunc) func(addr string, ttl time.Duration) (session, error) {
	return func(addr string, ttl time.Duration) (session, error) {
		client, err := rueidis.NewClient(at(addr, options))
		if err != nil {
			return nil, err
		}

		return newLockkeeper(rueidisconn.New(client), rueidisApplication{client}, config(addr, ttl), client.Close)
	}
}

func newLockkeeper(conn lockkeeper.Conn, application sharedSession, cfg lockkeeper.Config, done func()) (session, error) {
	cfg.UnsafeFailover = cfg.Sentinel == nil // the benchmarks measure both modes
	cfg.Logger = slog.New(slog.DiscardHandler)
	locks, err := lockkeeper.New(conn, cfg)
	if err != nil {
		done()
		return nil, err
	}

	return &lockkeeperSession{application, locks, done}, nil
}

type lockkeeperSession struct {
	sharedSession
	locks *lockkeeper.Client
	done  func() // closes the Redis client
}

func (s *lockkeeperSession) close() {
	ctx, cancel := context.WithTimeout(context.Background(), closeWithin)
	defer cancel()

	_ = s.locks.Close(ctx) // locks that it could not release expire
	s.done()
}

func (s *lockkeeperSession) mutex(name string) mutex {
	return &lockkeeperMutex{description: s.locks.Mutex(name)}
}

func (s *lockkeeperSession) semaphore(name string, slots int) mutex {
	return &lockkeeperMutex{description: s.locks.Semaphore(name, slots)}
}

func (s *lockkeeperSession) multi(names []string) mutex {
	var parts []*lockkeeper.Lock
	for _, name := range names {
		parts = append(parts, s.locks.Mutex(name))
	}

	return &lockkeeperMutex{description: s.locks.All(parts...)}
}

type lockkeeperMutex struct {
	description *lockkeeper.Lock
	lease       *lockkeeper.Lease
}

func (m *lockkeeperMutex) lock(ctx context.Context) (err error) {
	m.lease, err = m.description.Acquire(ctx)
	return err
}

func (m *lockkeeperMutex) try(ctx context.Context) (err error) {
	m.lease, err = m.description.Try(ctx)
	if errors.Is(err, lockkeeper.ErrHeld) {
		return errHeld
	}

	return err
}

func (m *lockkeeperMutex) unlock(ctx context.Context) error { return m.lease.Release(ctx) }

func (m *lockkeeperMutex) err() error { return m.lease.Err() }

func (m *lockkeeperMutex) boundContext(ctx context.Context) (context.Context, context.CancelFunc) {
	return m.lease.Bind(ctx)
}

func (m *lockkeeperMutex) do(ctx context.Context, fn func(ctx context.Context)) error {
	return m.description.Do(ctx, func(ctx context.Context, _ *lockkeeper.Lease) error {
		fn(ctx)
		return nil
	})
}
