package source

import (
	"context"
	"errors"
	"reflect"
	"slices"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
	"github.com/lockkeeper/lockkeeper/internal/redis/replication"
	"github.com/lockkeeper/lockkeeper/internal/redis/script"
)

// Redis replicates asynchronously, so a failover can bring back entries that were already consumed. Scripts that consume
// entries therefore wait for the replicas.

// replicatedTimeout is the timeout of a request together with the wait for replicas.
const replicatedTimeout = 3 * RequestTimeout

// EvalReplicated is like EvalAll, but also waits until the writes reach every replica that could be promoted. To do so, it
// may run touch with a call's first key and no arguments. touch must always perform a write that leaves the data unchanged.
//
// If only the wait has failed, it may return the replies along with the error.
func (r *Redis) EvalReplicated(ctx context.Context, s, touch *script.Script, calls []Call) ([]any, error) {
	replicas := r.replicas.Load()
	if len(calls) == 1 {
		reply, err := r.evalAndWait(ctx, replicas, s, calls[0])
		return []any{reply}, err
	}
	if len(calls) > 1 && r.canWaitForPipelines(ctx) {
		return r.evalAllThenWait(ctx, replicas, s, touch, calls)
	}
	return MapConcurrently(calls, func(call Call) (any, error) {
		return r.evalAndWait(ctx, replicas, s, call)
	})
}

// evalAndWait runs a single call, and waits for the replicas of its server.
func (r *Redis) evalAndWait(
	ctx context.Context, replicas *replication.Replicas, s *script.Script, call Call,
) (any, error) {
	ctx, cancel := context.WithTimeout(ctx, replicatedTimeout)
	defer cancel()

	reply, err := replicas.Run(ctx, s, call.Keys, call.Args)
	return reply, r.handleWaitError(err)
}

// evalAllThenWait pipelines the calls, and then waits for the replicas of every server that ran one.
func (r *Redis) evalAllThenWait(
	ctx context.Context, replicas *replication.Replicas, s, touch *script.Script, calls []Call,
) ([]any, error) {
	// WithServerID wraps each reply so that it identifies its server. AwaitAll unwraps the replies again.
	//
	// The pipelines are kept short, because Redis may run their scripts back to back while other clients wait.
	var wrappedReplies []any
	for chunk := range slices.Chunk(calls, maxLongScripts) {
		chunkReplies, err := r.EvalAll(ctx, replication.WithServerID(s), chunk)
		if err != nil {
			return nil, err
		}
		wrappedReplies = append(wrappedReplies, chunkReplies...)
	}

	firstKeys := lists.Map(calls, func(call Call) string { return call.Keys[0] })

	ctx, cancel := context.WithTimeout(ctx, replicatedTimeout)
	defer cancel()

	// WAIT covers only the writes of its own connection, which may not be the pipeline's. AwaitAll therefore runs touch
	// on each server, and waits for that write. A replica that has received it also has all earlier ones.
	replies, err := replicas.AwaitAll(ctx, touch, firstKeys, wrappedReplies)
	return replies, r.handleWaitError(err)
}

// canWaitForPipelines reports whether a script can tell which server runs it. Without that, the replies of a
// pipeline don't show whose replicas to wait for.
func (r *Redis) canWaitForPipelines(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, RequestTimeout)
	defer cancel()
	return r.replicas.Load().CanIdentifyServer(ctx, r.job.OwnKey)
}

// handleWaitError returns the error from waiting for replicas. If waiting is unavailable, for example because
// the Redis user lacks a permission or the server lacks WAIT, the script has still run. It then warns and returns nil.
func (r *Redis) handleWaitError(err error) error {
	if err == nil {
		r.cantWait.Store(nil)
		return nil
	}
	if !errors.Is(err, replication.ErrCantWait) {
		return r.wrapError(err)
	}

	// Keep the reason for MissingWaitPermission, and warn only once until waiting works again.
	previous := r.cantWait.Swap(&err)
	if previous == nil {
		r.job.Log.Warn("a failover can restore entries that were already written, which halts the job", "error", err)
	}
	return nil
}

// MissingWaitPermission returns the permission error that kept the last EvalReplicated from waiting for replicas, or nil.
func (r *Redis) MissingWaitPermission() error {
	if reason := r.cantWait.Load(); reason != nil && errors.Is(*reason, replication.ErrWaitDenied) {
		return *reason
	}
	return nil
}

// UseSentinelsOf makes EvalReplicated find replicas the way a lock client does, including through its Config.Sentinel. It
// does nothing unless that client uses the job's Conn.
func (r *Redis) UseSentinelsOf(locks *lockkeeper.Client) {
	// The comparison would panic for a Conn that isn't comparable, such as a struct with a slice field.
	if reflect.ValueOf(r.conn).Comparable() && r.conn == locks.Conn() {
		r.replicas.Store(locks.Replicas())
	}
}
