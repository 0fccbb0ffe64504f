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

// A console is for commands that read the state of one job on Redis, or control it. Commands that need
// the database open it themselves.
type console struct {
	*cli.Console
	*flushfile.Definition
	engine *flush.Engine
}

// noSink replaces the database, which most commands do not need.
type noSink struct{ flush.Sink }

// onConsole reads the file that a command names, connects to Redis, and calls run.
func onConsole(a *cli.App, c *cobra.Command, run func(context.Context, *console) error) error {
	j, err := flushfile.Load(a, c)
	if err != nil {
		return err
	}

	return onConsoleOf(a, j, noSink{}, func(k *console) error { return run(c.Context(), k) })
}

func onConsoleOf(a *cli.App, j *flushfile.Definition, tables flush.Sink, run func(*console) error) error {
	return a.OnConsole(j.TTL, func(k *cli.Console) error {
		engine, err := flush.New(&blamedConn{k.Server.Conn.Conn}, tables, engineConfig(a, j))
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
	return s, lock, c.explain(err)
}

// A redisError marks an error as Redis's, where the database could also be the cause.
type redisError struct{ error }

func (e redisError) Unwrap() error { return e.error }

// A blamedConn marks the errors of Redis as redisErrors.
type blamedConn struct{ *goredisconn.Conn }

func (c *blamedConn) EvalSha(ctx context.Context, sha string, keys, args []string) (any, error) {
	reply, err := c.Conn.EvalSha(ctx, sha, keys, args)
	return reply, blame(err)
}

func (c *blamedConn) Eval(ctx context.Context, src string, keys, args []string) (any, error) {
	reply, err := c.Conn.Eval(ctx, src, keys, args)
	return reply, blame(err)
}

func (c *blamedConn) Command(ctx context.Context, name, key string, args ...string) (any, error) {
	reply, err := c.Conn.Command(ctx, name, key, args...)
	return reply, blame(err)
}

func (c *blamedConn) Pipeline(ctx context.Context, commands []lockkeeper.Command) ([]any, error) {
	replies, err := c.Conn.Pipeline(ctx, commands)
	for i, reply := range replies {
		if refusal, ok := reply.(error); ok {
			replies[i] = blame(refusal)
		}
	}

	return replies, blame(err)
}

func (c *blamedConn) Scan(ctx context.Context, match string) iter.Seq2[string, error] {
	return func(yield func(string, error) bool) {
		for key, err := range c.Conn.Scan(ctx, match) {
			if !yield(key, blame(err)) {
				return
			}
		}
	}
}

func blame(err error) error {
	if err == nil {
		return nil
	}

	return redisError{err}
}

// explain returns the error with its source, Redis or the database, and the remedy.
func (c *console) explain(err error) error {
	var ofRedis redisError
	switch {
	case err == nil:
		return nil
	case errors.As(err, &ofRedis):
		return c.Server.Explain(ofRedis.error)
	}

	return cli.Unavailable(fmt.Errorf("%s: %w", c.Target, err))
}

// stopped returns the error for work that a signal or an error has ended, with its progress. Finished
// work is not undone.
func (c *console) stopped(ctx context.Context, err error, far string) error {
	switch {
	case err == nil:
		return nil
	case ctx.Err() != nil:
		return fmt.Errorf("interrupted: %s", far)
	}

	err = c.explain(err)
	if cli.IsUnavailable(err) {
		return cli.Unavailable(fmt.Errorf("%w (%s)", err, far))
	}

	return err
}

// isDataLost reports whether the job is halted, or will halt when a worker starts.
func (c *console) isDataLost(ctx context.Context, s *flushfile.Sink) (bool, error) {
	isLost, err := c.engine.IsEmptied(ctx, s.SQL)
	return isLost, c.explain(err)
}

// guessLoss tells an emptied Redis from one that has gone back in time, also before a worker has noticed either.
func guessLoss(s flush.Status) flushstate.Reason {
	hasKeptEpoch := s.Emptied == nil && s.Epoch > 0 // an emptied Redis would have none
	if hasKeptEpoch || (s.Emptied != nil && s.Emptied.GoneBack) {
		return flushstate.RedisGoneBack
	}

	return flushstate.RedisEmptied
}

// explainLoss returns the refusal for a job whose data Redis has lost, with the operator's choices.
func (c *console) explainLoss(ctx context.Context) error {
	s, _, _ := c.status(ctx) // without it, the advice is that for an emptied Redis
	return c.operated().HaltError(s, guessLoss(s))
}

// openExisting opens the database, and never makes a file.
func (c *console) openExisting(ctx context.Context) (*flushfile.Sink, error) {
	if err := c.NeedDatabase(); err != nil {
		return nil, err
	}

	if err := c.CheckFile(); err != nil {
		return nil, err
	}

	return c.Open(ctx)
}

// openReady opens the database for a command that only reads, and checks that the tables exist.
func (c *console) openReady(ctx context.Context) (*flushfile.Sink, error) {
	s, err := c.openExisting(ctx)
	if err != nil {
		return nil, err
	}

	if err := s.CheckTables(ctx); err != nil {
		s.Close()
		return nil, cli.Unavailable(fmt.Errorf("%s: %w; see %s", c.Target, err, c.Command("migrate")))
	}

	return s, nil
}
