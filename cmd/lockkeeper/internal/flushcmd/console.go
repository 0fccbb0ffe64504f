package flushcmd

import (
	"context"
	"errors"
	"fmt"
	"iter"

	"github.com/spf13/cobra"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/adapters/goredisconn"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/cli"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/flushfile"
	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/internal/flushstate"
)

// A console holds the clients for commands that inspect or control one flush job through Redis. Commands that need the
// database open it themselves.
type console struct {
	*cli.Console
	*flushfile.Definition
	engine *flush.Engine

	isByName bool // there is no config file, so Definition and engine come from the job's latest status
}

// noSink stands in for the database, which most commands don't need.
type noSink struct{ flush.Sink }

// onConsole loads the command's config file, connects to Redis, and calls run.
func onConsole(a *cli.App, c *cobra.Command, run func(context.Context, *console) error) error {
	j, err := flushfile.Load(a, c)
	if err != nil {
		return err
	}

	return onConsoleOf(a, j, noSink{}, func(k *console) error { return run(c.Context(), k) })
}

// runOnFile returns the RunE of a command that requires a config file.
func runOnFile(a *cli.App, run func(context.Context, *console) error) func(*cobra.Command, []string) error {
	return func(c *cobra.Command, _ []string) error { return onConsole(a, c, run) }
}

func onConsoleOf(a *cli.App, j *flushfile.Definition, tables flush.Sink, run func(*console) error) error {
	return a.OnConsole(j.TTL, func(k *cli.Console) error {
		engine, err := flush.New(&taggedConn{k.Server.Conn.Conn}, tables, j.EngineConfig(a))
		if err != nil {
			return err
		}

		return run(&console{Console: k, Definition: j, engine: engine})
	})
}

// status reads the status of the job and the state of its lock from Redis.
func (c *console) status(ctx context.Context) (flush.Status, lockkeeper.State, error) {
	ctx, cancel := context.WithTimeout(ctx, cli.RequestTimeout)
	defer cancel()

	lock, err := c.Locks.Inspect(ctx, flush.LockName(c.Job))
	if err != nil {
		return flush.Status{}, lock, c.Server.Explain(err)
	}

	s, err := c.engine.Status(ctx)
	if err == nil && c.isByName {
		s, err = c.rediscover(ctx, s)
	}

	return s, lock, c.explain(err)
}

// A redisError marks an error as coming from Redis rather than from the database.
type redisError struct{ error }

func (e redisError) Unwrap() error { return e.error }

// A taggedConn wraps Redis errors in redisError.
type taggedConn struct{ *goredisconn.Conn }

func (c *taggedConn) EvalSha(ctx context.Context, sha string, keys, args []string) (any, error) {
	reply, err := c.Conn.EvalSha(ctx, sha, keys, args)
	return reply, tagRedisError(err)
}

func (c *taggedConn) Eval(ctx context.Context, src string, keys, args []string) (any, error) {
	reply, err := c.Conn.Eval(ctx, src, keys, args)
	return reply, tagRedisError(err)
}

func (c *taggedConn) Command(ctx context.Context, name, key string, args ...string) (any, error) {
	reply, err := c.Conn.Command(ctx, name, key, args...)
	return reply, tagRedisError(err)
}

func (c *taggedConn) Pipeline(ctx context.Context, commands []lockkeeper.Command) ([]any, error) {
	replies, err := c.Conn.Pipeline(ctx, commands)
	for i, reply := range replies {
		if refusal, ok := reply.(error); ok {
			replies[i] = tagRedisError(refusal)
		}
	}

	return replies, tagRedisError(err)
}

func (c *taggedConn) Scan(ctx context.Context, match string) iter.Seq2[string, error] {
	return func(yield func(string, error) bool) {
		for key, err := range c.Conn.Scan(ctx, match) {
			if !yield(key, tagRedisError(err)) {
				return
			}
		}
	}
}

func tagRedisError(err error) error {
	if err == nil {
		return nil
	}

	return redisError{err}
}

// explain attributes err to Redis or the database, and adds advice to Redis errors.
func (c *console) explain(err error) error {
	var redisErr redisError
	switch {
	case err == nil:
		return nil
	case errors.As(err, &redisErr):
		return c.Server.Explain(redisErr.error)
	case c.isByName: // there is no database to blame
		return err
	case errors.As(err, new(*flushstate.ChangedTypeError)):
		return cli.Unavailable(err)
	}

	return cli.Unavailable(fmt.Errorf("%s: %w", c.Target, err))
}

// stopped returns the error for an operation that was interrupted or failed, including its progress so far. Completed
// work is not rolled back.
func (c *console) stopped(ctx context.Context, err error, progress string) error {
	switch {
	case err == nil:
		return nil
	case ctx.Err() != nil:
		return fmt.Errorf("interrupted: %s", progress)
	}

	err = c.explain(err)
	if cli.IsUnavailable(err) {
		return cli.Unavailable(fmt.Errorf("%w (%s)", err, progress))
	}

	return err
}

// isDataLost reports whether the job is halted, or will halt when a worker starts.
func (c *console) isDataLost(ctx context.Context, s *flushfile.Sink) (bool, error) {
	isLost, err := c.engine.IsEmptied(ctx, s.SQL)
	return isLost, c.explain(err)
}

// guessLoss infers whether Redis was emptied or restored from an older snapshot, even before a worker has detected the
// loss.
func guessLoss(s flush.Status) flushstate.Reason {
	hasKeptEpoch := s.Emptied == nil && s.Epoch > 0 // an emptied Redis would have none
	if hasKeptEpoch || (s.Emptied != nil && s.Emptied.GoneBack) {
		return flushstate.RedisGoneBack
	}

	return flushstate.RedisEmptied
}

// explainLoss returns an error that describes the Redis data loss and lists the recovery options.
func (c *console) explainLoss(ctx context.Context) error {
	s, _, _ := c.status(ctx) // on error, assume that Redis was emptied
	return c.operations().HaltError(s, guessLoss(s))
}

// openReady opens the database for a command that only reads, and checks that the tables exist.
func (c *console) openReady(ctx context.Context) (*flushfile.Sink, error) {
	s, err := c.Open(ctx, flushfile.ToRead)
	if err != nil {
		return nil, err
	}

	if err := s.CheckTables(ctx); err != nil {
		s.Close()
		return nil, cli.Unavailable(fmt.Errorf("%s: %w; see %s", c.Target, err, c.TablesCommand()))
	}

	return s, nil
}
