package replication

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/backoff"
	"github.com/lockkeeper/lockkeeper/internal/redis/breaker"
	"github.com/lockkeeper/lockkeeper/internal/redis/script"
)

// This file applies a lock client's replication policy: wait for a fixed number of replicas, for every replica that
// Sentinel could promote, or for both.

// A Policy contains a lock client's replication settings.
type Policy struct {
	AtLeast  int             // lockkeeper.Config.Replicas
	Sentinel *SentinelConfig // nil without Sentinels
	Warn     func(error)     // called with the first ErrCantWait that Ensure encounters
}

// NewReplicasWith is NewReplicas for a lock client. The caller has to call Close.
func NewReplicasWith(conn script.Runner, p Policy) *Replicas {
	r := NewReplicas(conn)
	var warned sync.Once
	r.atLeast, r.warn = p.AtLeast, func(err error) { warned.Do(func() { p.Warn(err) }) }
	if p.Sentinel != nil {
		r.sentinels = newSentinels(*p.Sentinel)
		r.needsRunID = true
	}

	return r
}

// Close closes the connections to the Sentinels.
func (r *Replicas) Close() {
	if r.sentinels != nil {
		r.sentinels.close()
	}
}

// A Need specifies which replicas must acknowledge a write, in addition to those that Sentinel could promote.
type Need struct {
	AtLeast int
	Urgent  bool // see Views.Lacking

	// OnlyPrimary requires no acknowledgment, only that Sentinel is not replacing the primary.
	OnlyPrimary bool

	runID, replID string // identify the Primary that must run the script; "" matches any
}

func (n Need) allows(p Primary) bool {
	return (n.runID == "" || n.runID == p.RunID) && (n.replID == "" || n.replID == p.ReplID)
}

// ForGrant returns the Need for a write that allows work to start.
func (r *Replicas) ForGrant() Need { return Need{AtLeast: r.atLeast} }

// maxCountWait limits the wait for Need.AtLeast. Healthy replicas acknowledge a write within milliseconds.
const maxCountWait = time.Second

// A TooFewError reports that fewer than Need.AtLeast replicas acknowledged a write. It matches ErrNotReplicated.
type TooFewError struct {
	have, want int
	waited     time.Duration
}

func (e *TooFewError) Error() string {
	return fmt.Sprintf("%d of %d replicas have the lock after %s", e.have, e.want, e.waited.Round(time.Millisecond))
}

func (*TooFewError) Unwrap() error { return ErrNotReplicated }

// Ensure runs a script and waits until its writes are replicated as the Policy and need require. If they require nothing,
// it sends a single plain request. ctx must have a deadline.
//
// After a Sentinel failover, Ensure reruns the script on the new primary. The script must therefore be idempotent, and
// write on every run.
func (r *Replicas) Ensure(ctx context.Context, need Need, s *script.Script, keys, args []string) (reply any, err error) {
	switch {
	case need.AtLeast > 0:
		if reply, err = r.runCounted(ctx, need.AtLeast, s, keys, args); err != nil || r.sentinels == nil {
			return reply, err
		}
	case r.sentinels == nil:
		return s.Run(ctx, r.conn, &r.shebang, keys, args)
	}

	if need.OnlyPrimary { // a successful WAIT only saves querying the Sentinels
		ctx = breaker.WithOptionalWait(ctx)
	}

	r.guessPlan(ctx, keys[0])
	var failoverErr error // the last errReplaced
	for began := time.Now(); ; {
		reply, err = r.run(ctx, s, keys, args, need)
		if mayHaveRunDespite(err) { // if Redis rejected WAIT, the new plan omits it
			reply, err = r.run(ctx, s, keys, args, need)
		}

		if err == nil {
			return reply, nil
		}

		if errors.Is(err, ErrCantWait) {
			r.tenure.observe(Primary{})
			r.warn(err)
			return reply, nil
		}

		if errors.Is(err, errReplaced) {
			r.tenure.observe(Primary{})
			failoverErr = err
		}

		// Retry only during a failover, and not after an error reply that may have followed the script's writes.
		canRetry := failoverErr != nil && !mayHaveRunDespite(err)
		if !canRetry {
			return reply, err
		}

		if time.Since(began) > MaxConfirm || backoff.Sleep(ctx, 2*pollEvery, nil) != nil {
			return nil, failoverErr
		}
	}
}

// mayHaveRunDespite reports whether err is an error reply that doesn't rule out that the script ran.
func mayHaveRunDespite(err error) bool { return script.ErrorText(err) != "" && !wasNotRun(err) }

// guessPlan derives the first plan from the Sentinels, which must be queried anyway. This saves two round trips in a
// process that acquires only one lock.
func (r *Replicas) guessPlan(ctx context.Context, key string) {
	if r.guessed.Swap(true) {
		return
	}

	if views, err := r.sentinels.query(ctx); err == nil {
		r.keepPlan(key, waitPlan{replicas: CountUp(views[0].Replicas)})
	}
}

// CanPipeline reports whether EnsurePipeline does everything that Ensure would.
func (r *Replicas) CanPipeline(need Need) bool { return need.AtLeast > 0 && r.sentinels == nil }

// EnsurePipeline is Ensure for several calls to one node of a cluster, which share a WAIT. The reply is a list, as from
// breaker.CollectReplies.
func EnsurePipeline(ctx context.Context, node *breaker.Breaker, need Need, s *script.Script, calls []script.Call) (any, error) {
	return requireReplicas(ctx, need.AtLeast, func(timeout time.Duration) (any, int, error) {
		return node.PipelineWait(ctx, breaker.WaitRequest{Script: s.Source(), Calls: calls, Replicas: need.AtLeast, Timeout: timeout})
	})
}

func (r *Replicas) runCounted(ctx context.Context, want int, s *script.Script, keys, args []string) (any, error) {
	return requireReplicas(ctx, want, func(timeout time.Duration) (any, int, error) {
		return r.conn.(WaitConn).EvalWait(ctx, s.Source(), keys, args, want, timeout)
	})
}

// requireReplicas calls evalWait with a timeout for WAIT, and returns a *TooFewError if it counts too few replicas.
func requireReplicas(ctx context.Context, want int, evalWait func(time.Duration) (any, int, error)) (reply any, err error) {
	defer script.Recover(&err)

	timeout := waitTimeout(ctx, maxCountWait, 2)
	reply, have, err := evalWait(timeout)
	var before *breaker.FewReplicasError // from the earlier requests that this one timed out behind
	switch {
	case errors.As(err, &before) && before.Have < want:
		err = &TooFewError{before.Have, want, timeout}
	case err == nil && have < want:
		err = &TooFewError{have, want, timeout}
	}

	return reply, err
}

type confirmContextKey struct{}

// WithConfirmContext returns the context for an acquire whose timeout should cover only the wait for other holders. With
// Sentinel, the wait for replicas then runs under confirm instead, for up to MaxConfirm.
func WithConfirmContext(ctx, confirm context.Context) context.Context {
	return context.WithValue(ctx, confirmContextKey{}, confirm)
}

// ConfirmContext returns the context that WithConfirmContext has added, or nil.
func ConfirmContext(ctx context.Context) context.Context {
	confirm, _ := ctx.Value(confirmContextKey{}).(context.Context)
	return confirm
}
