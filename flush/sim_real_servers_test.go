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

// A simulation is one job with a producer and several workers. Dice stop the workers at any step of a
// pass for any time, let them go on after they were superseded, and lose requests and replies. All of
// it is the product's code, on a real database. Each value is larger than all before, so a row that
// goes back shows.
type simulation struct {
	*flushtest.Env
	turn     sync.Mutex // of the dice: a pass reads the next batch while it writes one
	dice     *rand.Rand
	sessions []*flush.Session
	value    int
	refused  int

	looking  sync.Mutex
	seen     map[string]int // by id: the largest value that a row has had
	wentBack int

	plantAck  bool                            // planted mistake: acknowledge without comparing versions
	plantSink func(*flushtest.Env) flush.Sink // planted mistake: another sink
	theSink   flush.Sink
}

// simKeys is how many keys there are. There are few, so that workers meet at the same key, but enough
// that the next change does not repair every loss.
const simKeys = 15

var errFault = errors.New("fault by the dice")

func (s *simulation) run(steps int) {
	s.theSink = s.Sink
	if s.plantSink != nil {
		s.theSink = s.plantSink(s.Env)
	}
	s.theSink = tappedSink{s.theSink, s}
	s.beginUndisturbed()
	for range steps {
		switch n := s.dice.IntN(100); {
		case n < 40:
			s.produce()
		case n < 45:
			s.beginUndisturbed()
		case n < 85:
			s.passOne(s.sessions[len(s.sessions)-1])
		default: // mostly a worker that was superseded
			s.passOne(s.sessions[s.dice.IntN(len(s.sessions))])
		}
	}
	for _, session := range s.sessions[max(0, len(s.sessions)-5):] { // superseded workers finish late
		s.passOne(session)
	}
}

func (s *simulation) produce() {
	key := fmt.Sprintf("player:%d", s.dice.IntN(simKeys))
	if s.dice.IntN(4) == 0 {
		s.DeleteMarked(key)
		return
	}
	s.value++
	s.SetMarked(key, "points", strconv.Itoa(s.value))
}

func (s *simulation) begin() {
	tap := flushtest.NewHookConn(s.Env)
	tap.Before = s.before
	tap.After = s.after
	e, err := flush.New(tap, s.theSink, flush.Config{Job: flushtest.JobName, Mappings: s.Config.Mappings, Batch: 1 + s.dice.IntN(4)})
	require.NoError(s.T, err)
	s.sessions = append(s.sessions, s.Env.Begin(e))
}

// beginUndisturbed begins a term without faults.
func (s *simulation) beginUndisturbed() {
	s.turn.Lock()
	defer s.turn.Unlock()
	s.begin()
}

func (s *simulation) passOne(session *flush.Session) {
	_, err := session.Pass(s.T.Context())
	switch {
	case errors.Is(err, sqlfence.ErrFenced):
		s.refused++
	case err != nil && strings.Contains(err.Error(), "SQLSTATE 55P03"): // on a busy machine, another term has kept a row for too long
	case err != nil && !errors.Is(err, errFault):
		s.T.Errorf("pass: %v", err)
	}
}

// look notes the values of the rows, and counts the rows that have gone back.
func (s *simulation) look() {
	s.looking.Lock()
	defer s.looking.Unlock()
	rows, err := s.DB.QueryContext(s.T.Context(), "SELECT id, score FROM player")
	require.NoError(s.T, err)
	defer func() { _ = rows.Close() }()
	for rows.Next() {
		var id string
		var score int
		require.NoError(s.T, rows.Scan(&id, &score))
		if score < s.seen[id] {
			s.wentBack++
		}
		s.seen[id] = max(s.seen[id], score)
	}
}

// before runs before a step of a worker. It lets the others go on, or fails.
func (s *simulation) before(now flushtest.Step, args []string) error {
	err := s.fault(s.others)
	if now == flushtest.StepAck && s.plantAck {
		for i := 3; i < len(args); i += 3 {
			args[i+1], _ = s.Do("HGET", s.Keys().Versions, args[i]).(string)
		}
	}
	return err
}

func (s *simulation) after(flushtest.Step) error { return s.fault(func() {}) }

// fault calls first, and then sometimes fails. It does nothing if another call is still
// running.
func (s *simulation) fault(first func()) error {
	if !s.turn.TryLock() {
		return nil
	}
	defer s.turn.Unlock()
	first()
	if s.dice.IntN(25) == 0 {
		return errFault
	}
	return nil
}

// others lets the producer and other workers go on while a worker stands between two steps.
func (s *simulation) others() {
	for s.dice.IntN(2) == 0 {
		s.produce()
	}
	if s.dice.IntN(12) == 0 {
		s.begin()
		s.passOne(s.sessions[len(s.sessions)-1])
	}
}

// diverged flushes everything without faults, and returns how many keys and rows
// differ.
func (s *simulation) diverged() (n int) {
	s.RunPass()
	s.AssertDirtyAndParked(0, 0)
	for i := range simKeys {
		inRedis, err := s.Redis.HGet(s.T.Context(), fmt.Sprintf("player:%d", i), "points").Result()
		if err != nil && !errors.Is(err, redis.Nil) {
			s.T.Fatal(err)
		}
		if flushtest.QueryText(s.T, s.DB, fmt.Sprintf("SELECT score FROM player WHERE id = %d", i)) != inRedis {
			n++
		}
	}
	return n
}

// simulate runs many simulations, and counts those that went wrong. With a planted mistake it stops at
// the first of these.
func simulate(t *testing.T, env *flushtest.Env, runs int, plant func(*simulation)) (diverged, wentBack int) {
	t.Helper()
	refused := 0
	for _, seed := range testcost.Seeds(t, runs) {
		env.Do("FLUSHALL")
		storetest.Exec(t, env.DB, "DELETE FROM player")
		storetest.Exec(t, env.DB, "DELETE FROM lockkeeper_fence")
		env.NewSession() // binds the database, whose identity the tapped sink hides
		s := &simulation{
			Env:  env,
			dice: rand.New(rand.NewPCG(seed, 7)),
			seen: make(map[string]int),
		}
		if plant != nil {
			plant(s)
		}
		s.run(40)
		if n := s.diverged(); n > 0 {
			diverged++
			if plant == nil {
				t.Errorf("seed %d: %d keys differ from their rows", seed, n)
			}
		}
		if s.wentBack > 0 {
			wentBack++
			if plant == nil {
				t.Errorf("seed %d: %d rows went back", seed, s.wentBack)
			}
		}
		refused += s.refused
		if s.plantAck && diverged > 0 || s.plantSink != nil && wentBack > 0 {
			break
		}
	}
	t.Logf("of at most %d runs %d diverged, in %d a row went back; %d passes were refused", runs, diverged, wentBack, refused)
	if plant == nil && refused == 0 {
		t.Error("no stale worker was refused: the simulation does not test the fence")
	}
	return diverged, wentBack
}

func TestSimulation(t *testing.T) {
	testcost.Bulk(t)
	t.Parallel()
	flushtest.ForEachRedisAndDatabase(t, func(t *testing.T, env *flushtest.Env) {
		runs := 4
		if testing.Short() {
			runs = 2
		}
		if strings.HasSuffix(t.Name(), "/redis") { // the others are slower
			runs *= 3
		}
		simulate(t, env, runs, nil)
	})
}

// tappedSink lets the others go on before each transaction of a worker.
type tappedSink struct {
	flush.Sink
	sim *simulation
}

func (k tappedSink) Claim(ctx context.Context, job string, h sqlfence.Holder) (flush.Term, error) {
	term, err := k.Sink.Claim(ctx, job, h)
	return tappedTerm{term, k.sim}, err
}

type tappedTerm struct {
	flush.Term
	sim *simulation
}

func (t tappedTerm) Write(ctx context.Context, number int64, rows []flush.Row) error {
	if err := t.sim.before("write", nil); err != nil {
		return err
	}
	err := t.Term.Write(ctx, number, rows)
	t.sim.look()
	if err != nil {
		return err
	}
	return t.sim.after("write")
}

// TestSimulationSeesPlants removes one protection at a time.
func TestSimulationSeesPlants(t *testing.T) {
	testcost.Bulk(t)
	testcost.Long(t, "the planted mistakes")
	t.Parallel()
	t.Run("acknowledge without comparing", func(t *testing.T) {
		diverged, _ := simulate(t, flushtest.NewEnv(t, flushtest.StartRedis(t)), 1000, func(s *simulation) { s.plantAck = true })
		assert.NotEqual(t, diverged, 0, "nothing diverged")
	})
	t.Run("write without a fence", func(t *testing.T) {
		_, wentBack := simulate(t, flushtest.NewEnv(t, flushtest.StartRedis(t)), 1000, func(s *simulation) {
			s.plantSink = func(env *flushtest.Env) flush.Sink { return &unfenced{Sink: env.Sink} }
		})
		assert.NotEqual(t, wentBack, 0, "no row went back")
	})
}

// unfenced is a sink in which every worker writes as if it were the latest.
type unfenced struct {
	flush.Sink
	mu     sync.Mutex
	latest flush.Term
	number int64
}

func (u *unfenced) Claim(ctx context.Context, job string, h sqlfence.Holder) (flush.Term, error) {
	term, err := u.Sink.Claim(ctx, job, h)
	u.mu.Lock()
	defer u.mu.Unlock()
	u.latest = term
	return unfencedTerm{term, u}, err
}

type unfencedTerm struct {
	flush.Term
	sink *unfenced
}

func (t unfencedTerm) Write(ctx context.Context, _ int64, rows []flush.Row) error {
	t.sink.mu.Lock()
	t.sink.number++
	number, latest := t.sink.number, t.sink.latest
	t.sink.mu.Unlock()
	return latest.Write(ctx, number, rows)
}
