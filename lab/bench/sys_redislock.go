package main

import (
	"context"
	"errors"
	"time"

	"github.com/bsm/redislock"
)

func redislockSystems() []system {
	return []system{
		{
			name: "redislock", kind: peer, raw: "raw-goredis",
			setting: "LinearBackoff(100ms), as in its documentation; its default does not wait at all",
			keys:    oneKey("%s"), open: openRedislock(100 * time.Millisecond), hasMulti: true, isShared: true,
		},
		{
			name: "redislock-tuned", kind: peer, raw: "raw-goredis", setting: "LinearBackoff(1ms)",
			keys: oneKey("%s"), open: openRedislock(time.Millisecond), hasMulti: true,
		},
	}
}

func openRedislock(backoff time.Duration) func(addr string, ttl time.Duration) (session, error) {
	return func(addr string, ttl time.Duration) (session, error) {
		rdb := newGoRedis(addr)
		waiting := &redislock.Options{RetryStrategy: redislock.LinearBackoff(backoff)}
		return &redislockSession{goRedisApplication{rdb}, redislock.New(rdb), ttl, waiting}, nil
	}
}

type redislockSession struct {
	goRedisApplication
	client  *redislock.Client
	ttl     time.Duration
	waiting *redislock.Options
}

func (s *redislockSession) close()                  { _ = s.rdb.Close() }
func (s *redislockSession) mutex(name string) mutex { return s.multi([]string{name}) }

// multi serves one name too, because Obtain only calls ObtainMulti.
func (s *redislockSession) multi(names []string) mutex { return &redislockMutex{s: s, names: names} }

type redislockMutex struct {
	s     *redislockSession
	names []string
	held  *redislock.Lock
}

// lock repeats ObtainMulti, which gives up after one TTL if the context has no deadline.
func (m *redislockMutex) lock(ctx context.Context) error {
	for {
		err := m.obtain(ctx, m.s.waiting)
		switch {
		case err == nil:
			return nil
		case ctx.Err() != nil:
			return ctx.Err()
		case !errors.Is(err, errHeld) && !errors.Is(err, context.DeadlineExceeded):
			return err
		}
	}
}

func (m *redislockMutex) try(ctx context.Context) error { return m.obtain(ctx, nil) }

func (m *redislockMutex) obtain(ctx context.Context, options *redislock.Options) error {
	held, err := m.s.client.ObtainMulti(ctx, m.names, m.s.ttl, options)
	if errors.Is(err, redislock.ErrNotObtained) {
		return errHeld
	}

	if err == nil {
		m.held = held
	}

	return err
}

func (m *redislockMutex) unlock(ctx context.Context) error { return m.held.Release(ctx) }
func (m *redislockMutex) renew(ctx context.Context) error  { return m.held.Refresh(ctx, m.s.ttl, nil) }
