package locksim

import (
	"context"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/memredis"
	"github.com/lockkeeper/lockkeeper/lockkeepertest"
)

// A server is a Redis in memory, behind simulated networks.
type server struct {
	sim    *simulation
	memory *lockkeepertest.Memory
	ctx    context.Context // ends with the server
	stop   context.CancelFunc

	mu       sync.Mutex // also held until the effect of a script is recorded
	known    map[string]bool
	started  time.Time
	until    map[kind]time.Time // ends of the faults that last for a while
	lag      time.Duration      // for each request while the server is slow
	rate     int                // by how many thousandths its clock is faster than those of the clients
	back     time.Duration      // by which its clock was set back, in total
	links    []*link
	sessions sync.WaitGroup
}

func newServer(sim *simulation) *server {
	s := &server{sim: sim, memory: lockkeepertest.NewMemory(), known: make(map[string]bool), until: make(map[kind]time.Time), rate: sim.drift}
	s.started = time.Now().Add(-time.Hour)
	s.ctx, s.stop = context.WithCancel(context.Background())
	if sim.pause > 0 { // the first pause of the server is over
		s.memory.Set("{"+prefix+"0}:lk-server", memredis.ID+":"+memredis.ID+":0", 0)
	}

	return s
}

// link creates the network of a new process.
func (s *server) link(who string, rng *rand.Rand) *link {
	l := newLink(s, who, rng)
	s.mu.Lock()
	defer s.mu.Unlock()

	s.links = append(s.links, l)
	return l
}

func (s *server) accept(l *link, end *wire) {
	c := newSession(s, l, end)
	l.add(c)
	s.sessions.Go(c.serve)
}

func (s *server) left(k kind) time.Duration {
	s.mu.Lock()
	defer s.mu.Unlock()

	if at, ok := s.until[k]; ok {
		return time.Until(at)
	}

	return 0
}

// isDown reports whether the server is down for a restart.
func (s *server) isDown() bool { return s.left(restarted) > 0 || s.left(emptied) > 0 }

// lags returns the time that a request takes on a slow server.
func (s *server) lags() time.Duration {
	s.mu.Lock()
	defer s.mu.Unlock()

	if time.Until(s.until[slow]) > 0 {
		return s.lag
	}

	return 0
}

// apply starts a fault of the server.
func (s *server) apply(f fault, rng *rand.Rand) {
	switch f.Kind {
	case restarted:
		s.killAll()
	case emptied:
		s.killAll()
		s.loseData()
	case flushed:
		s.loseData()
	case evicted:
		if keys := s.memory.Keys(); len(keys) > 0 {
			s.memory.Del(pick(rng, keys))
		}
	case failover:
		replica := s.copy()
		time.Sleep(f.Lasts)
		s.killAll()
		s.takeOver(replica)
		s.memory.StepClock(upTo(rng, 40*time.Millisecond) - 20*time.Millisecond) // the replica has its own clock
		return
	case setForward:
		s.memory.StepClock(f.Lasts)
		return
	}

	s.mu.Lock()
	defer s.mu.Unlock()

	switch f.Kind {
	case restarted, emptied:
		s.started = time.Now().Add(f.Lasts)
		clear(s.known)
	case flushed, noScripts:
		clear(s.known)
	case slow:
		s.lag = upTo(rng, 30*time.Millisecond)
	case hurried:
		s.rate = 120 + rng.IntN(480)
		return
	case setBack:
		s.memory.StepClock(-f.Lasts)
		s.back += f.Lasts
		return
	}

	if f.Lasts > 0 {
		s.until[f.Kind] = time.Now().Add(f.Lasts)
	}
}

// killAll resets all connections.
func (s *server) killAll() {
	for _, l := range s.all() {
		l.mu.Lock()
		l.each(func(c *session) { c.kill() })
		l.mu.Unlock()
	}
}

func (s *server) all() []*link {
	s.mu.Lock()
	defer s.mu.Unlock()

	return slices.Clone(s.links)
}

// heal ends all faults but a clock that runs too fast.
func (s *server) heal() {
	for _, l := range s.all() {
		l.heal()
	}

	s.mu.Lock()
	defer s.mu.Unlock()

	clear(s.until)
}

// close closes all connections, refuses new ones, and waits for the goroutines.
func (s *server) close() {
	s.stop()
	for _, l := range s.all() {
		l.mu.Lock()
		open := slices.Collect(maps.Keys(l.sessions))
		l.mu.Unlock()
		for _, c := range open {
			c.kill()
		}
	}

	s.sessions.Wait()
	// The Redis clients still try a few times to connect, although no call waits for that.
	time.Sleep(2 * time.Second)
}

// run runs a script. For an unknown hash it answers NOSCRIPT, as Redis does.
func (s *server) run(verb string, args []string) any {
	script, keys, rest, ok := splitScript(args)
	if !ok {
		return errorLine("ERR wrong number of arguments")
	}

	s.mu.Lock()
	defer s.mu.Unlock()

	if verb == "EVALSHA" && !s.known[script] {
		return errorLine("NOSCRIPT No matching script. Please use EVAL.")
	}

	if strings.Contains(script, "\n-- server:") { // a Memory has neither an uptime nor connections
		uptime := max(0, time.Since(s.started)) / time.Second
		return []any{s.started.String(), int64(uptime), "", int64(len(s.links)), "10000"}
	}

	for i, key := range keys {
		if i > 0 && strings.HasSuffix(key, ":lk-server") {
			keys[i] += ":kept" // a Memory never pauses for the key's real name
		}
	}

	s.sim.countPath(keys, rest)
	var reply any
	var err error
	if verb == "EVAL" {
		reply, err = s.memory.Eval(context.Background(), script, keys, rest)
		s.known[shaOf(script)] = true
	} else {
		reply, err = s.memory.EvalSha(context.Background(), script, keys, rest)
	}

	s.sim.sawScript(keys, rest, reply)
	if err != nil {
		return replyError(err)
	}

	return reply
}

// drift makes the server's clock run faster or slower than those of the clients.
func (s *server) drift(ctx context.Context) {
	if s.sim.drift == 0 && !s.sim.lossy {
		return
	}

	const step = 5 * time.Millisecond
	for sleep(ctx, step) == nil {
		s.mu.Lock()
		s.memory.StepClock(step * time.Duration(s.rate) / 1000)
		s.mu.Unlock()
	}
}

// isLock reports whether a key is a lock, and not one of its other keys.
func isLock(key string) bool { return !strings.HasPrefix(key, "{") }
