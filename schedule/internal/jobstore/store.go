package jobstore

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/internal/replication"
	"github.com/lockkeeper/lockkeeper/internal/script"
)

const (
	// stateLife is how long a job's state outlives its last process. A week is not enough: ticks may be a
	// month apart, and a pause should hold.
	stateLife = 90 * 24 * time.Hour

	// evalMost bounds one request to Redis.
	evalMost = 3 * time.Second
)

// A Store has the jobs of one schedule. It is safe for concurrent use.
type Store struct {
	locks    *lockkeeper.Client
	conn     lockkeeper.Conn
	schedule string
	history  int // how many runs of each job are kept
	dialect  script.Dialect
	outages  outageLog

	joins, claims, finishes, looks gatherer

	// asksAlone is true if the server does not take several jobs in one request, as on a cluster.
	asksAlone atomic.Bool
	shards    shards
}

// New returns the store of a schedule that keeps history runs of each job. It sends nothing.
func New(locks *lockkeeper.Client, schedule string, history int) *Store {
	s := &Store{locks: locks, conn: locks.Conn(), schedule: schedule, history: history}
	s.joins = gatherer{s: s, eval: s.eval, one: joinScript, many: joinsScript}
	s.claims = gatherer{s: s, eval: s.evalFor(locks.Replicas().ForGrant()), one: claimScript, many: claimsScript}
	s.finishes = gatherer{s: s, eval: s.evalFor(replication.Need{Urgent: true}), one: finishScript, many: finishesScript}
	s.looks = gatherer{s: s, eval: s.eval, one: lookScript, many: looksScript}
	conn, ok := s.conn.(lockkeeper.OneServer)
	s.asksAlone.Store(!ok || !conn.OneServer())
	s.shards.ofAll = script.NewSurvey(s.conn, locks.Prefix(), script.Samples)
	s.shards.ofTag = script.NewSurvey(s.conn, membersKey(locks.Prefix(), schedule)+":", tagSamples)
	return s
}

// Keys returns the keys of a job.
func (s *Store) Keys(job string) Keys { return keysOf(s.locks.Prefix(), s.schedule, job) }

// AsksAlone reports whether each job needs a request of its own.
func (s *Store) AsksAlone() bool { return s.asksAlone.Load() }

// Listen calls changed with the job of each operator's request, until ctx or the subscription ends.
func (s *Store) Listen(ctx context.Context, ready func(), changed func(job string)) error {
	var wasReady atomic.Bool
	err := script.Listen(ctx, s.conn, s.channel(), func() {
		if wasReady.Swap(true) { // the client has subscribed again by itself
			s.outages.noteFailure(time.Now())
		}
		ready()
	}, changed)
	if wasReady.Load() && ctx.Err() == nil { // a quick restart of Redis fails no request
		s.outages.noteFailure(time.Now())
	}
	return err
}

func (s *Store) channel() string { return channelOf(s.locks.Prefix(), s.schedule) }

// eval runs a script. Its errors name the schedule.
func (s *Store) eval(ctx context.Context, lua *script.Script, keys []string, args ...string) (any, error) {
	ctx, cancel := context.WithTimeout(ctx, evalMost)
	defer cancel()
	sent := time.Now()
	reply, err := lua.Run(ctx, s.conn, &s.dialect, keys, args)
	s.outages.noteResult(sent, err)
	if err != nil {
		return nil, s.unavailable(err)
	}
	return reply, nil
}

// evalFor returns an eval for writes that a failover must keep, as far as the lock client is set up for that.
func (s *Store) evalFor(need replication.Need) script.Eval {
	return func(ctx context.Context, lua *script.Script, keys []string, args ...string) (any, error) {
		ctx, cancel := context.WithTimeout(ctx, evalMost)
		defer cancel()
		reply, err := s.locks.Replicas().Ensure(ctx, need, lua, keys, args)
		if err != nil {
			return nil, s.unavailable(err)
		}
		return reply, nil
	}
}

func (s *Store) unavailable(err error) error {
	return unavailableError{fmt.Errorf("schedule: %q: Redis: %w", s.schedule, err)}
}

// An unavailableError matches lockkeeper.ErrUnavailable, as the errors of locks do.
type unavailableError struct{ error }

func (e unavailableError) Unwrap() error { return e.error }

func (unavailableError) Is(target error) bool { return target == lockkeeper.ErrUnavailable }

// IsRefusal reports whether Redis has refused a request for a reason that waiting can't mend.
func IsRefusal(err error) bool {
	var reply *lockkeeper.ReplyError
	return errors.As(err, &reply) && !reply.Transient()
}
