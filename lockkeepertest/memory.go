package lockkeepertest

import (
	"cmp"
	"context"
	"errors"
	"iter"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/internal/memredis"
)

// A Call describes a request passed to a [Hook].
type Call struct {
	Script string // such as acquire, release, renew, share, unshare, reshare, acquireall, releaseall, transfer or exec; empty if the script is not cached yet
	Keys   []string
	Args   []string
}

// A Hook intercepts a request and returns the reply that the client sees. It can call run at any time
// to execute the request, or skip it. It must return when ctx is done.
//
// To simulate a lost reply, return an error after calling run. To simulate a lost request, return an
// error without calling it.
type Hook func(ctx context.Context, call Call, run func() (any, error)) (any, error)

// A Memory is an in-memory Redis fake that acts as both server and connection. It is safe for
// concurrent use.
type Memory struct {
	mu       sync.Mutex
	hook     Hook
	server   *memredis.Server
	scripts  map[string]*memredis.Script // those that Eval has run, by SHA-1
	subs     map[*subscription]struct{}
	requests int
	skew     time.Duration
}

var (
	_ lockkeeper.Conn    = (*Memory)(nil)
	_ lockkeeper.Scanner = (*Memory)(nil)
)

// NewMemory returns an empty server.
func NewMemory() *Memory {
	m := &Memory{scripts: make(map[string]*memredis.Script), subs: make(map[*subscription]struct{})}
	m.server = memredis.New(m.now)
	m.server.Publish, m.server.Subscribers = m.publish, m.countSubscribers
	return m
}

func (m *Memory) now() time.Time { return time.Now().Add(m.skew) }

// InProcess returns true, which tells the client that suspending its process also suspends the server.
func (m *Memory) InProcess() bool { return true }

// SetHook installs a hook; nil removes it.
func (m *Memory) SetHook(h Hook) {
	m.mu.Lock()
	defer m.mu.Unlock()

	m.hook = h
}

// Requests returns the number of requests sent, including any that a hook dropped.
func (m *Memory) Requests() int {
	m.mu.Lock()
	defer m.mu.Unlock()

	return m.requests
}

// StepClock moves the server's clock by d, which may be negative. As in Redis, expiry times are
// absolute, so moving the clock forward expires locks early.
func (m *Memory) StepClock(d time.Duration) {
	m.mu.Lock()
	defer m.mu.Unlock()

	m.skew += d
}

// Flush deletes all keys and scripts, simulating a restart without persistence.
func (m *Memory) Flush() {
	m.mu.Lock()
	defer m.mu.Unlock()

	m.server.DeleteAll()
	clear(m.scripts)
}

// Set writes a string key as an ordinary Redis client would. A ttl of 0 means no expiry.
func (m *Memory) Set(key, value string, ttl time.Duration) {
	m.mu.Lock()
	defer m.mu.Unlock()

	m.server.SetString(key, value, ttl)
}

// SetNX is like Set, but writes only if the key doesn't exist. It reports whether the key was set.
func (m *Memory) SetNX(key, value string, ttl time.Duration) bool {
	m.mu.Lock()
	defer m.mu.Unlock()

	if m.server.Peek(key).Kind != memredis.None {
		return false
	}

	m.server.SetString(key, value, ttl)
	return true
}

// Get reads a string key.
func (m *Memory) Get(key string) (value string, ok bool) {
	m.mu.Lock()
	defer m.mu.Unlock()

	v := m.server.Peek(key)
	return v.Text, v.Kind != memredis.None
}

// Line returns the owner tokens in the wait queue stored at key, in queue order.
func (m *Memory) Line(key string) []string {
	m.mu.Lock()
	defer m.mu.Unlock()

	return slices.Clone(m.server.Peek(key).Members)
}

// Places returns the stored queue position of each waiter, by owner token. Pass the key that holds the
// positions, not the wait queue's key.
func (m *Memory) Places(key string) map[string]string {
	m.mu.Lock()
	defer m.mu.Unlock()

	return maps.Clone(m.server.Peek(key).Fields)
}

// TTL returns a key's remaining time to live, or a negative value if the key has no expiry or doesn't
// exist.
func (m *Memory) TTL(key string) time.Duration {
	m.mu.Lock()
	defer m.mu.Unlock()

	expires := m.server.Peek(key).Expires
	if expires.IsZero() {
		return -1
	}

	return expires.Sub(m.now())
}

// Del deletes a key.
func (m *Memory) Del(key string) {
	m.mu.Lock()
	defer m.mu.Unlock()

	m.server.Delete(key)
}

// Keys returns all keys, sorted.
func (m *Memory) Keys() []string {
	m.mu.Lock()
	defer m.mu.Unlock()

	return m.server.Keys()
}

// run runs a script. A client with a FailoverPause would wait on every new or emptied server. So while its
// script runs, the key of pause.lua says that this server is known and its pause is over.
func (m *Memory) run(s *memredis.Script, keys, args []string) (any, error) {
	if last := len(keys) - 1; last >= 4 && strings.HasSuffix(keys[last], ":lk-server") && strings.HasSuffix(keys[last-1], ":lk-places") {
		m.server.SetString(keys[last], memredis.ID+":"+memredis.ID+":0", 0)
		defer m.server.Delete(keys[last])
	}

	return m.server.Run(s, keys, args)
}

// Eval runs a Lua script. A test can also use it to read and write keys that are not strings.
func (m *Memory) Eval(ctx context.Context, src string, keys, args []string) (any, error) {
	s := memredis.Compile(src)
	return m.send(ctx, Call{cmp.Or(s.Name, src), keys, args}, func() (any, error) {
		m.mu.Lock()
		defer m.mu.Unlock()

		m.scripts[s.SHA] = s
		return m.run(s, keys, args)
	})
}

// EvalSha runs a script cached by an earlier call to Eval.
func (m *Memory) EvalSha(ctx context.Context, sha string, keys, args []string) (any, error) {
	m.mu.Lock()
	name := ""
	if s := m.scripts[sha]; s != nil {
		name = s.Name
	}
	m.mu.Unlock()
	return m.send(ctx, Call{name, keys, args}, func() (any, error) {
		m.mu.Lock()
		defer m.mu.Unlock()

		s, ok := m.scripts[sha]
		if !ok {
			return nil, lockkeeper.NewReplyError("NOSCRIPT No matching script. Please use EVAL.")
		}

		return m.run(s, keys, args)
	})
}

// EvalWait is like Eval, and always reports that all replicas acknowledged the writes.
func (m *Memory) EvalWait(ctx context.Context, src string, keys, args []string, replicas int, _ time.Duration) (any, int, error) {
	reply, err := m.Eval(ctx, src, keys, args)
	return reply, replicas, err
}

func (m *Memory) send(ctx context.Context, call Call, run func() (any, error)) (any, error) {
	if err := ctx.Err(); err != nil {
		return nil, err
	}

	m.mu.Lock()
	m.requests++
	hook := m.hook
	m.mu.Unlock()
	if hook == nil {
		return run()
	}

	return hook(ctx, call, run)
}

// A subscription is one Listen. Its queue of messages has no limit, like a socket for as long as the
// server allows.
type subscription struct {
	channel string
	queue   []string
	more    chan struct{}
	broken  chan struct{}
}

var errBroken = errors.New("lockkeepertest: the connection broke")

// Listen subscribes to a channel.
func (m *Memory) Listen(ctx context.Context, channel string, ready func(), message func(string)) error {
	if err := ctx.Err(); err != nil {
		return err
	}

	s := &subscription{channel: channel, more: make(chan struct{}, 1), broken: make(chan struct{})}
	m.mu.Lock()
	m.subs[s] = struct{}{}
	m.mu.Unlock()
	defer func() {
		m.mu.Lock()
		delete(m.subs, s)
		m.mu.Unlock()
	}()

	ready()
	for {
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-s.broken:
			return errBroken
		case <-s.more:
		}

		m.mu.Lock()
		queue := s.queue
		s.queue = nil
		m.mu.Unlock()
		for _, payload := range queue {
			message(payload)
		}
	}
}

// BreakSubscriptions makes every active Listen call return an error. Undelivered messages are lost.
func (m *Memory) BreakSubscriptions() {
	m.mu.Lock()
	defer m.mu.Unlock()

	for s := range m.subs {
		close(s.broken)
		delete(m.subs, s)
	}
}

// Publish publishes a message as an ordinary Redis client would.
func (m *Memory) Publish(channel, payload string) {
	m.mu.Lock()
	defer m.mu.Unlock()

	m.publish(channel, payload)
}

func (m *Memory) publish(channel, payload string) {
	for s := range m.subs {
		if s.channel != channel {
			continue
		}

		s.queue = append(s.queue, payload)
		select {
		case s.more <- struct{}{}:
		default:
		}
	}
}

func (m *Memory) countSubscribers(channel string) (n int) {
	for s := range m.subs {
		if s.channel == channel {
			n++
		}
	}

	return n
}

// Scan yields the keys that match a glob pattern.
func (m *Memory) Scan(ctx context.Context, match string) iter.Seq2[string, error] {
	return func(yield func(string, error) bool) {
		for _, key := range m.Keys() {
			if err := ctx.Err(); err != nil {
				yield("", err)
				return
			}

			ok, err := memredis.Match(match, key)
			if err != nil {
				yield("", err)
				return
			}

			if ok && !yield(key, nil) {
				return
			}
		}
	}
}
