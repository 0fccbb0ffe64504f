package flushtest

import (
	"context"
	"errors"
	"strings"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
)

// A HookConn calls hooks before and after each script that an engine runs. A hook can modify Redis or the database at
// that point, or fail the request.
type HookConn struct {
	lockkeeper.Conn
	keys   flush.Keys
	Before func(s Step, args []string) error
	After  func(s Step) error
}

// NewHookConn wraps the connection of env. After isn't called for error replies, including NOSCRIPT, so flush once to
// load the scripts before relying on it.
func NewHookConn(env *Env) *HookConn { return &HookConn{Conn: env.Conn, keys: env.Keys()} }

// OneServer lets the engine skip cluster detection.
func (c *HookConn) OneServer() bool { return true }

// EvalSha runs a script between Before and After, which may be nil.
func (c *HookConn) EvalSha(ctx context.Context, sha string, keys, args []string) (any, error) {
	if c.Before != nil {
		if err := c.Before(c.StepOf(keys, args), args); err != nil {
			return nil, err
		}
	}

	reply, err := c.Conn.EvalSha(ctx, sha, keys, args)
	var errorReply *lockkeeper.ReplyError
	if c.After != nil && !errors.As(err, &errorReply) {
		if err := c.After(c.StepOf(keys, args)); err != nil {
			return nil, err
		}
	}

	return reply, err
}

// StepOf identifies a script by its keys and arguments.
func (c *HookConn) StepOf(keys, args []string) Step {
	switch {
	case len(keys) == 1 && keys[0] == c.keys.Control && len(args) == 0:
		return StepPoll
	case len(keys) == 0, strings.HasSuffix(keys[0], ":lk-registry"), keys[0] == ledger.PrefixesKey:
		return StepOther
	case len(keys) == 1 && keys[0] == c.keys.Epoch:
		return StepInstall
	case len(keys) > 5 && keys[4] == c.keys.Parked:
		return StepPage
	case len(keys) > 3 && keys[0] == c.keys.Epoch && keys[3] == c.keys.Parked:
		return StepAck
	case strings.HasPrefix(keys[0], c.keys.Epoch[:len(c.keys.Epoch)-len("epoch")]):
		return StepOther
	}

	return StepRead
}

// A Step is a request of an engine to Redis.
type Step string

// The steps that a HookConn distinguishes.
const (
	StepInstall Step = "install" // stores the epoch of a new worker
	StepPage    Step = "page"    // reads marks
	StepRead    Step = "read"    // reads the application's keys
	StepAck     Step = "ack"     // removes the marks of a written batch
	StepPoll    Step = "poll"    // polls for operator requests
	StepOther   Step = "other"
)
