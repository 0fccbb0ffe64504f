package main

import (
	"context"
	"math/rand/v2"
	"time"

	"github.com/redis/go-redis/v9"
)

const (
	sortedSetName = "sorted-set"
	sortedSetPoll = 10 * time.Millisecond
)

// sortedSetSystems returns the usual hand-written semaphore, because none of the other libraries has one. It has no
// fence, no slot numbers and no order among its waiters.
func sortedSetSystems() []system {
	return []system{{
		name: sortedSetName, kind: rawLoop, setting: "a semaphore on go-redis: a sorted set of holders by expiry; polls every 10 ms",
		sends: []string{"zrem"}, keys: oneKey("%s"), hasSemaphore: true, onlyIfNamed: true,
		open: func(addr string, ttl time.Duration) (session, error) {
			return &sortedSetSession{redis.NewClient(&redis.Options{Addr: addr}), redis.NewScript(addIfRoom), ttl}, nil
		},
	}}
}

// addIfRoom drops the expired holders, and adds one if a slot is free. Its arguments are the token, the number of
// slots and the TTL in ms.
const addIfRoom = `local t = redis.call('TIME')
local now = t[1] * 1000 + math.floor(t[2] / 1000)
redis.call('ZREMRANGEBYSCORE', KEYS[1], '-inf', now)
if redis.call('ZCARD', KEYS[1]) >= tonumber(ARGV[2]) then return 0 end
redis.call('ZADD', KEYS[1], now + ARGV[3], ARGV[1])
redis.call('PEXPIRE', KEYS[1], ARGV[3])
return 1`

type sortedSetSession struct {
	rdb    *redis.Client
	script *redis.Script
	ttl    time.Duration
}

func (s *sortedSetSession) close()                  { _ = s.rdb.Close() }
func (s *sortedSetSession) mutex(name string) mutex { return s.semaphore(name, 1) }

func (s *sortedSetSession) semaphore(name string, slots int) mutex {
	return &sortedSetSlot{s, name, slots, rand.Uint64()}
}

type sortedSetSlot struct {
	s     *sortedSetSession
	name  string
	slots int
	n     uint64
}

func (m *sortedSetSlot) lock(ctx context.Context) error { return pollUntil(ctx, sortedSetPoll, m.try) }

func (m *sortedSetSlot) try(context.Context) error {
	m.n++
	added, err := m.s.script.Run(context.Background(), m.s.rdb, []string{m.name}, token(m.n), m.slots, m.s.ttl.Milliseconds()).Int64()
	if err == nil && added == 0 {
		return errHeld
	}

	return err
}

func (m *sortedSetSlot) unlock(context.Context) error {
	removed, err := m.s.rdb.ZRem(context.Background(), m.name, token(m.n)).Result()
	if err == nil && removed == 0 {
		return errNotHeld
	}

	return err
}
