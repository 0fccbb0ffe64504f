package jobstore

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/internal/redis/replication"
	"github.com/lockkeeper/lockkeeper/internal/redis/script"
)

const (
	// stateTTL is how long a job's state outlives its last scheduler. Ticks may be a month apart, and a pause must last
	// across them.
	stateTTL = 90 * 24 * time.Hour

	// requestTimeout bounds one request to Redis.
	requestTimeout = 3 * time.Second
)

// A Store reads and writes the jobs of one schedule. It is safe for concurrent use.
type Store struct {
	locks    *lockkeeper.Client
	conn     lockkeeper.Conn
	schedule string
	history  int // how many runs of each job are kept
	dialect  script.ShebangSupport
	outages  outageLog

	joins, claims, finishes, looks batcher

	// batchingDisabled is set if one script can't access the keys of several jobs, as on Redis Cluster.
	batchingDisabled atomic.Bool
	shards           shards
}

// New returns a schedule's store, without contacting Redis. history is the number of runs to keep per job.
func New(locks *lockkeeper.Client, schedule string, history int) *Store {
	s := &Store{locks: locks, conn: locks.Conn(), schedule: schedule, history: history}
	s.joins = batcher{store: s, eval: s.eval, one: joinScript, many: joinsScript}
	s.claims = batcher{store: s, eval: s.evalFor(locks.Replicas().ForGrant()), one: claimScript, many: claimsScript}
	s.finishes = batcher{store: s, eval: s.evalFor(replication.Need{Urgent: true}), one: finishScript, many: finishesScript}
	s.looks = batcher{store: s, eval: s.eval, one: lookScript, many: looksScript}
	conn, ok := s.conn.(lockkeeper.OneServer)
	s.batchingDisabled.Store(!ok || !conn.OneServer())
	s.shards.ofAll = script.NewSurvey(s.conn, locks.Prefix(), script.Samples)
	s.shards.ofTag = script.NewSurvey(s.conn, membersKey(locks.Prefix(), schedule)+":", tagSamples)
	return s
}

// Keys returns the keys of a job.
func (s *Store) Keys(job string) Keys { return keysOf(s.locks.Prefix(), s.schedule, job) }

// BatchingDisabled reports whether each job needs a request of its own.
func (s *Store) BatchingDisabled() bool { return s.batchingDisabled.Load() }

// Listen subscribes to operator requests, and calls changed with the name of each affected job. It returns when ctx is
// canceled or the subscription fails.
func (s *Store) Listen(ctx context.Context, ready func(), changed func(job string)) error {
	var wasReady atomic.Bool
	err := script.Listen(ctx, s.conn, s.channel(), func() {
		if wasReady.Swap(true) { // the client has resubscribed automatically
			s.outages.noteFailure(time.Now())
		}

		ready()
	}, changed)
	if wasReady.Load() && ctx.Err() == nil { // this may be the only sign of a quick Redis restart
		s.outages.noteFailure(time.Now())
	}

	return err
}

// ReadMemoryInfo returns INFO memory from the server that stores a job, or "" if the server hides it.
func (s *Store) ReadMemoryInfo(ctx context.Context, job string) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()

	reply, err := memoryInfoScript.Run(ctx, s.conn, &s.dialect, []string{s.Keys(job).State}, nil)
	if err != nil && !IsPermanent(err) {
		return "", s.unavailable(err)
	}

	info, _ := reply.(string)
	if info == "" {
		info, _ = script.PlainInfo(ctx, s.conn, "memory")
	}

	return info, nil
}

func (s *Store) channel() string { return channelOf(s.locks.Prefix(), s.schedule) }

// eval runs a script. Its errors name the schedule.
func (s *Store) eval(ctx context.Context, lua *script.Script, keys []string, args ...string) (any, error) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()

	sent := time.Now()
	reply, err := lua.Run(ctx, s.conn, &s.dialect, keys, args)
	s.outages.noteResult(sent, err)
	if err != nil {
		return nil, s.unavailable(err)
	}

	return reply, nil
}

// evalFor returns an eval for writes that must survive a failover. It uses the lock client's replication settings.
func (s *Store) evalFor(need replication.Need) script.Eval {
	return func(ctx context.Context, lua *script.Script, keys []string, args ...string) (any, error) {
		ctx, cancel := context.WithTimeout(ctx, requestTimeout)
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

// IsPermanent reports whether Redis rejected a request with an error that retrying won't fix.
func IsPermanent(err error) bool {
	var reply *lockkeeper.ReplyError
	return errors.As(err, &reply) && !reply.Transient()
}
