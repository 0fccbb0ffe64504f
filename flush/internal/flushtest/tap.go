package flushtest

import (
	"context"
	"errors"
	"strings"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/flush"
)

// A HookConn is a Conn that calls functions of a test before and after each script of an engine. These functions can change
// Redis or the database at that moment, or make the request fail.
type HookConn struct {
	lockkeeper.Conn
	keys   flush.Keys
	Before func(s Step, args []string) error
	After  func(s Step) error
}

// NewHookConn returns a Tap on the Redis of a World. After is not called if the server answers with an error. It does so for a
// script that it does not know yet, so flush once before you use the Tap.
func NewHookConn(env *Env) *HookConn { return &HookConn{Conn: env.Conn, keys: env.Keys()} }

// OneServer saves the engine the request that finds out whether this is a cluster.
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

// StepOf tells the step of a script by its keys and arguments.
func (c *HookConn) StepOf(keys, args []string) Step {
	switch {
	case len(keys) == 1 && keys[0] == c.keys.Control && len(args) == 0:
		return StepPoll
	case len(keys) == 0, strings.HasSuffix(keys[0], ":lk-registry"):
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

// The steps that a Tap tells apart.
const (
	StepInstall Step = "install" // stores the epoch of a new worker
	StepPage    Step = "page"    // reads marks
	StepRead    Step = "read"    // reads the application's keys
	StepAck     Step = "ack"     // removes the marks of a written batch
	StepPoll    Step = "poll"    // looks for requests of operators
	StepOther   Step = "other"
)
