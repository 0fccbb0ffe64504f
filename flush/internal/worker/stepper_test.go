package worker_test

import (
	"database/sql"
	"reflect"

	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/flush/internal/flushtest"
	"github.com/lockkeeper/lockkeeper/flush/internal/retry"
	"github.com/lockkeeper/lockkeeper/flush/internal/worker"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

// passesToParkOrphan is enough passes to finish a catch-up, and then use up the attempts of a change.
const passesToParkOrphan = retry.MaxAttempts + 5

// A stepper runs a worker one pass at a time, so that a test can count attempts instead of waiting for them.
type stepper struct {
	env     *flushtest.Env
	session *worker.Session
	total   worker.Stats
}

func newStepper(env *flushtest.Env, s *flush.Session) *stepper {
	env.T.Helper()
	// Only package flush can assemble a session, and its public API has no single pass.
	field := reflect.ValueOf(s).Elem().FieldByName("worker")
	require.Equal(env.T, field.Type(), reflect.TypeFor[*worker.Session]())

	return &stepper{env: env, session: (*worker.Session)(field.UnsafePointer())}
}

// pass requeues the waiting dirty keys, and runs one pass.
func (s *stepper) pass() error {
	s.env.SkipRetryDelay()
	stats, err := s.session.PassOnce(s.env.T.Context())
	s.total.Add(stats)
	return err
}

// retryAll runs a number of passes, and also skips the retry delay of consumed entries.
func (s *stepper) retryAll(passes int) {
	s.env.T.Helper()
	for range passes {
		s.session.SkipEntryRetryDelay()
		s.env.RequireNoError(s.pass())
	}
}

// passUntil runs passes until the job's status satisfies isReached.
func (s *stepper) passUntil(what string, isReached func(flush.Status) bool) {
	s.env.T.Helper()
	s.env.WaitFor(what, func() bool {
		s.env.RequireNoError(s.pass())
		return isReached(s.env.ReadStatus())
	})
}

func (s *stepper) passUntilNoBacklog() {
	s.env.T.Helper()
	s.passUntil("the backlog is empty", func(status flush.Status) bool {
		return status.Dirty+status.Waiting+status.Busy == 0
	})
}

// lockAuthor makes inserts into a PostgreSQL table fail on a row lock if their author is 1, until the returned
// transaction ends. A foreign key would do the same, but only after blocking the worker for a second.
func lockAuthor(env *flushtest.Env, table string) *sql.Tx {
	env.T.Helper()
	env.Exec("CREATE TABLE author AS SELECT 1 AS id",
		"CREATE FUNCTION share_author(bigint) RETURNS boolean LANGUAGE sql "+
			"AS 'SELECT true FROM author WHERE id = $1 FOR SHARE NOWAIT'",
		"ALTER TABLE "+table+" ADD CHECK (share_author(author))")
	return env.HoldLocks("SELECT id FROM author FOR UPDATE")
}
