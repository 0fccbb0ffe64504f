package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/redis/rueidis"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/adapters/goredisconn"
	"github.com/lockkeeper/lockkeeper/adapters/rueidisconn"
)

// scriptSystems send Lockkeeper's two scripts for a free lock from a plain loop. That is the limit for a lock with a
// fence and a line, as long as each call has a request of its own.
func scriptSystems() []system {
	const setting = "Lockkeeper's two scripts from a plain loop, with contexts that can't end"
	keys := oneKey(lockkeeper.DefaultPrefix + "%s")
	return []system{
		{name: "scripts-goredis", kind: rawLoop, raw: "raw-goredis", setting: setting, keys: keys, open: openScriptsOnGoRedis, onlyIfNamed: true},
		{name: "scripts-rueidis", kind: rawLoop, raw: "raw-rueidis", setting: setting, keys: keys, open: openScriptsOnRueidis, onlyIfNamed: true},
	}
}

// A scriptRequest is a request that Lockkeeper has sent.
type scriptRequest struct {
	sha        string
	keys, args []string
}

// A scriptSession lets Lockkeeper take and release each lock once, and then repeats these requests without it.
type scriptSession struct {
	conn  lockkeeper.Conn
	ttl   time.Duration
	send  func(scriptRequest) (any, error)
	ended func()
}

func openScriptsOnGoRedis(addr string, ttl time.Duration) (session, error) {
	rdb := redis.NewClient(&redis.Options{Addr: addr})
	send := func(r scriptRequest) (any, error) {
		args := make([]any, len(r.args))
		for i := range args {
			args[i] = &r.args[i]
		}

		return rdb.EvalSha(context.Background(), r.sha, r.keys, args...).Result()
	}
	return &scriptSession{goredisconn.New(rdb), ttl, send, func() { _ = rdb.Close() }}, nil
}

func openScriptsOnRueidis(addr string, ttl time.Duration) (session, error) {
	client, err := rueidis.NewClient(at(addr, rueidis.ClientOption{}))
	if err != nil {
		return nil, err
	}

	send := func(r scriptRequest) (any, error) {
		command := client.B().Evalsha().Sha1(r.sha).Numkeys(int64(len(r.keys))).Key(r.keys...).Arg(r.args...).Build()
		return client.Do(context.Background(), command).ToAny()
	}
	return &scriptSession{rueidisconn.New(client), ttl, send, client.Close}, nil
}

func (s *scriptSession) close()                  { s.ended() }
func (s *scriptSession) mutex(name string) mutex { return &scriptMutex{s: s, name: name} }

// A recordingConn keeps the requests for scripts.
type recordingConn struct {
	lockkeeper.Conn

	mu       sync.Mutex
	requests []scriptRequest
}

func (c *recordingConn) EvalSha(ctx context.Context, sha string, keys, args []string) (any, error) {
	c.mu.Lock()
	c.requests = append(c.requests, scriptRequest{sha, slices.Clone(keys), slices.Clone(args)})
	c.mu.Unlock()

	return c.Conn.EvalSha(ctx, sha, keys, args)
}

// lastCycle returns the last acquire request and its release. It matches them by owner token, because a late handoff
// notification makes the client release an earlier token again in the background.
func (c *recordingConn) lastCycle() (acquire, release scriptRequest) {
	c.mu.Lock()
	defer c.mu.Unlock()

	const owner = 0 // the first argument of both scripts
	acquire = c.requests[0]
	for _, request := range c.requests {
		switch {
		case request.sha == acquire.sha:
			acquire = request
		case request.args[owner] == acquire.args[owner]:
			release = request
		}
	}

	return acquire, release
}

// recordCycle returns the requests with which Lockkeeper takes and releases a free lock.
func (s *scriptSession) recordCycle(ctx context.Context, name string) (acquire, release scriptRequest, err error) {
	conn := &recordingConn{Conn: s.conn}
	locks, err := lockkeeper.New(conn, lockkeeper.Config{TTL: s.ttl})
	if err != nil {
		return acquire, release, err
	}
	defer locks.Close(ctx)

	for range 2 { // only a client that has had an answer knows the server's time
		if err := locks.Mutex(name).Do(ctx, func(context.Context, *lockkeeper.Lease) error { return nil }); err != nil {
			return acquire, release, err
		}
	}

	acquire, release = conn.lastCycle()
	const notAfter = 3 // see internal/lock/lockproto/lua/acquire.lua
	acquire.args[notAfter] = strings.Repeat("9", len(acquire.args[notAfter]))
	return acquire, release, nil
}

// A scriptMutex is only for free locks.
type scriptMutex struct {
	s                *scriptSession
	name             string
	acquire, release scriptRequest
}

func (m *scriptMutex) lock(ctx context.Context) (err error) {
	if m.acquire.sha == "" {
		if m.acquire, m.release, err = m.s.recordCycle(ctx, m.name); err != nil {
			return err
		}
	}

	reply, err := m.s.send(m.acquire)
	if _, isFence := reply.(string); err == nil && !isFence {
		return fmt.Errorf("the lock was not free: %v", reply)
	}

	return err
}

func (m *scriptMutex) try(context.Context) error { return errors.ErrUnsupported }

func (m *scriptMutex) unlock(context.Context) error {
	reply, err := m.s.send(m.release)
	if err == nil && reply != int64(1) {
		return errNotHeld
	}

	return err
}
