package flush_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strconv"
	"strings"
	"sync"
	"testing"

	"github.com/redis/go-redis/v9"

	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/flush/internal/flushtest"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
	"github.com/lockkeeper/lockkeeper/internal/test/storetest"
	"github.com/lockkeeper/lockkeeper/internal/test/testcost"
	"github.com/lockkeeper/lockkeeper/sqlfence"
)

// This simulation runs a producer and several workers against real servers. It stalls workers at random steps of a
// pass, resumes them after they are superseded, and drops requests and replies. There are two invariants: no row
// reverts to an older value, and every row matches its Redis key in the end.

func TestSimulation(t *testing.T) {
	testcost.Bulk(t)
	t.Parallel()
	flushtest.ForEachRedisAndDatabase(t, func(t *testing.T, env *flushtest.Env) {
		runs := 4
		if testing.Short() {
			runs = 2
		}
		if strings.HasSuffix(t.Name(), "/redis") { // the other servers are slower
			runs *= 3
		}

		fencedPasses := 0
		for _, seed := range testcost.Seeds(t, runs) {
			sim := newSimulation(env, seed)

			sim.run()

			assert.Equal(t, sim.divergedRows, 0, fmt.Sprint("rows that differ from Redis with seed ", seed))
			assert.Equal(t, sim.revertedRows, 0, fmt.Sprint("rows that reverted with seed ", seed))
			fencedPasses += sim.fencedPasses
		}
		assert.Greater(t, fencedPasses, 0, "no superseded worker was rejected, so fencing went untested")
	})
}

func TestSimulationDetectsBugsOnRealServers(t *testing.T) {
	testcost.Bulk(t)
	testcost.Long(t, "the simulations with injected bugs")
	t.Parallel()
	for name, tt := range map[string]struct {
		inject      func(*simulation)
		damagedRows func(*simulation) int
	}{
		"acknowledge without comparing versions": {
			inject:      func(s *simulation) { s.ackIgnoresVersion = true },
			damagedRows: func(s *simulation) int { return s.divergedRows },
		},
		"write without fencing": {
			inject:      func(s *simulation) { s.workerSink = &unfencedSink{Sink: s.Sink} },
			damagedRows: func(s *simulation) int { return s.revertedRows },
		},
	} {
		t.Run(name, func(t *testing.T) {
			const maxRuns = 1000
			env := flushtest.NewEnv(t, flushtest.StartRedis(t))

			for _, seed := range testcost.Seeds(t, maxRuns) {
				sim := newSimulation(env, seed)
				tt.inject(sim)
				sim.run()
				if tt.damagedRows(sim) > 0 {
					return
				}
			}
			t.Errorf("got no damaged row in %d runs, want at least one", maxRuns)
		})
	}
}

// A simulation is the state of one run.
type simulation struct {
	*flushtest.Env
	workerSink        flush.Sink
	ackIgnoresVersion bool // an injected bug

	faultMu      sync.Mutex // a pass reads its next batch while it writes, so hooks run concurrently
	rng          *rand.Rand
	sessions     []*flush.Session
	lastScore    int // increases with each write, which exposes a row that reverts
	fencedPasses int

	oracleMu     sync.Mutex
	highScores   map[string]int // by row ID
	revertedRows int
	divergedRows int
}

const (
	simSteps = 40

	// simKeys is small enough for workers to collide on a key, but large enough that later writes don't repair
	// every loss.
	simKeys = 15
)

var errSimulatedFault = errors.New("simulated fault")

// newSimulation resets the servers for a new run.
func newSimulation(env *flushtest.Env, seed uint64) *simulation {
	env.Do("FLUSHALL")
	storetest.Exec(env.T, env.DB, "DELETE FROM player")
	storetest.Exec(env.T, env.DB, "DELETE FROM lockkeeper_fence")
	env.NewSession() // binds the database, whose identity simHookSink hides
	return &simulation{Env: env, workerSink: env.Sink, rng: rand.New(rand.NewPCG(seed, 7)), highScores: map[string]int{}}
}

func (s *simulation) run() {
	s.beginTermWithoutFaults()
	for range simSteps {
		switch roll := s.rng.IntN(100); {
		case roll < 40:
			s.produce()
		case roll < 45:
			s.beginTermWithoutFaults()
		case roll < 85:
			s.passWithFaults(s.activeSession())
		default: // usually a superseded worker
			s.passWithFaults(s.sessions[s.rng.IntN(len(s.sessions))])
		}
	}
	for _, session := range s.sessions[max(0, len(s.sessions)-5):] { // superseded workers finish late
		s.passWithFaults(session)
	}

	s.RunPass()
	s.AssertDirtyAndParked(0, 0)
	s.countDivergedRows()
}

func (s *simulation) activeSession() *flush.Session { return s.sessions[len(s.sessions)-1] }

func (s *simulation) produce() {
	key := fmt.Sprintf("player:%d", s.rng.IntN(simKeys))
	if s.rng.IntN(4) == 0 {
		s.DeleteMarked(key)
		return
	}
	s.lastScore++
	s.SetMarked(key, "points", strconv.Itoa(s.lastScore))
}

// beginTerm starts a new active worker. The caller holds faultMu.
func (s *simulation) beginTerm() {
	conn := flushtest.NewHookConn(s.Env)
	conn.Before = s.beforeStep
	conn.After = s.afterStep
	cfg := flush.Config{Job: flushtest.JobName, Mappings: s.Config.Mappings, Batch: 1 + s.rng.IntN(4)}
	engine, err := flush.New(conn, simHookSink{s.workerSink, s}, cfg)
	require.NoError(s.T, err)
	s.sessions = append(s.sessions, s.Begin(engine))
}

func (s *simulation) beginTermWithoutFaults() {
	s.faultMu.Lock()
	defer s.faultMu.Unlock()
	s.beginTerm()
}

func (s *simulation) passWithFaults(session *flush.Session) {
	const lockTimeout = "SQLSTATE 55P03"
	switch _, err := session.Pass(s.T.Context()); {
	case err == nil:
	case errors.Is(err, sqlfence.ErrFenced):
		s.fencedPasses++
	case strings.Contains(err.Error(), lockTimeout): // on a busy host, another term can hold a row lock for too long
	default:
		assert.ErrorIs(s.T, err, errSimulatedFault)
	}
}

// beforeStep stalls a worker while others run, and sometimes drops its request.
func (s *simulation) beforeStep(step flushtest.Step, args []string) error {
	err := s.maybeFailAfter(s.runOthers)
	if step == flushtest.StepAck && s.ackIgnoresVersion {
		// Replace each version that the worker read with the current one.
		const firstMark, argsPerMark = 3, 3 // see ack.lua
		for i := firstMark; i < len(args); i += argsPerMark {
			args[i+1], _ = s.Do("HGET", s.Keys().Versions, args[i]).(string)
		}
	}
	return err
}

// afterStep sometimes drops a reply.
func (s *simulation) afterStep(flushtest.Step) error { return s.maybeFailAfter(func() {}) }

// maybeFailAfter runs an action, and then sometimes returns an error. A nested or concurrent call does neither.
func (s *simulation) maybeFailAfter(action func()) error {
	if !s.faultMu.TryLock() {
		return nil
	}
	defer s.faultMu.Unlock()

	action()
	if s.rng.IntN(25) == 0 {
		return errSimulatedFault
	}
	return nil
}

// runOthers lets the producer write, and sometimes lets a new worker take over.
func (s *simulation) runOthers() {
	for s.rng.IntN(2) == 0 {
		s.produce()
	}
	if s.rng.IntN(12) == 0 {
		s.beginTerm()
		s.passWithFaults(s.activeSession())
	}
}

// countRevertedRows compares each row with the highest score that it has had.
func (s *simulation) countRevertedRows() error {
	s.oracleMu.Lock()
	defer s.oracleMu.Unlock()
	rows, err := s.DB.QueryContext(s.T.Context(), "SELECT id, score FROM player")
	if err != nil {
		return err
	}
	defer func() { _ = rows.Close() }()

	for rows.Next() {
		var id string
		var score int
		if err := rows.Scan(&id, &score); err != nil {
			return err
		}
		if score < s.highScores[id] {
			s.revertedRows++
		}
		s.highScores[id] = max(s.highScores[id], score)
	}
	return rows.Err()
}

// countDivergedRows compares each row with its Redis key.
func (s *simulation) countDivergedRows() {
	for id := range simKeys {
		inRedis, err := s.Redis.HGet(s.T.Context(), fmt.Sprintf("player:%d", id), "points").Result()
		if !errors.Is(err, redis.Nil) {
			require.NoError(s.T, err)
		}
		if flushtest.QueryText(s.T, s.DB, fmt.Sprintf("SELECT score FROM player WHERE id = %d", id)) != inRedis {
			s.divergedRows++
		}
	}
}

// A simHookSink injects faults around each transaction, and checks the rows after it.
type simHookSink struct {
	flush.Sink
	sim *simulation
}

func (s simHookSink) Claim(ctx context.Context, job string, holder sqlfence.Holder) (flush.Term, error) {
	term, err := s.Sink.Claim(ctx, job, holder)
	return simHookTerm{term, s.sim}, err
}

type simHookTerm struct {
	flush.Term
	sim *simulation
}

func (t simHookTerm) Write(ctx context.Context, number int64, rows []flush.Row) error {
	if err := t.sim.beforeStep("write", nil); err != nil {
		return err
	}

	err := t.Term.Write(ctx, number, rows)
	assert.NoError(t.sim.T, t.sim.countRevertedRows())
	if err != nil {
		return err
	}
	return t.sim.afterStep("write")
}

// An unfencedSink is an injected bug: every worker writes under the latest claim.
type unfencedSink struct {
	flush.Sink
	mu     sync.Mutex
	latest flush.Term
	number int64
}

func (u *unfencedSink) Claim(ctx context.Context, job string, h sqlfence.Holder) (flush.Term, error) {
	term, err := u.Sink.Claim(ctx, job, h)
	u.mu.Lock()
	defer u.mu.Unlock()
	u.latest = term
	return unfencedTerm{term, u}, err
}

type unfencedTerm struct {
	flush.Term
	sink *unfencedSink
}

func (t unfencedTerm) Write(ctx context.Context, _ int64, rows []flush.Row) error {
	t.sink.mu.Lock()
	t.sink.number++
	number, latest := t.sink.number, t.sink.latest
	t.sink.mu.Unlock()
	return latest.Write(ctx, number, rows)
}
