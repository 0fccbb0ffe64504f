package breaker

import (
	"context"
	"errors"
	"slices"
	"sync/atomic"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/redis/script"
)

// WAIT blocks its connection for as long as a replica is unresponsive. Scripts followed by WAIT therefore pass through
// a second breaker, whose limit grows only while the replicas respond, and leaves half of the pool to other requests.

// maxWaitsWithoutPool limits the concurrent WAIT commands of a client that has no pool size.
const maxWaitsWithoutPool = 32

func newReplicaBreaker(client Client, catchUpUntil *atomic.Pointer[time.Time]) *Breaker {
	maxWaits := maxWaitsWithoutPool
	if client.PoolSize > 0 {
		maxWaits = max(1, client.PoolSize/2)
	}

	return &Breaker{limit: newLimit(1, maxWaits), catchUpUntil: catchUpUntil, client: Client{
		Name: client.Name,
		Ping: func(ctx context.Context, key string, _ PingKind) error {
			_, err := client.Conn.Eval(ctx, script.PingSource, []string{key}, nil)
			return err
		},
		// Send then uses a goroutine, so that the caller can return while WAIT still blocks.
		HonorsDeadline: func(time.Duration, int) bool { return false },
	}}
}

// A WaitRequest is a script followed by WAIT on the same connection.
type WaitRequest struct {
	Script   string // the source, or its SHA-1 digest if IsDigest is set
	IsDigest bool
	Calls    []script.Call // several only for Client.PipelineWait
	Replicas int
	Timeout  time.Duration // of WAIT
}

// NewWaitRequest returns the request for one call. It copies keys and args, because it may outlive its caller.
func NewWaitRequest(src string, keys, args []string, replicas int, timeout time.Duration) WaitRequest {
	call := script.Call{Keys: slices.Clone(keys), Args: slices.Clone(args)}
	return WaitRequest{Script: src, Calls: []script.Call{call}, Replicas: replicas, Timeout: timeout}
}

// Key returns the key that selects the server.
func (r WaitRequest) Key() string { return r.Calls[0].Keys[0] }

// Command returns the Redis command that runs the script.
func (r WaitRequest) Command() string {
	if r.IsDigest {
		return "EVALSHA"
	}

	return "EVAL"
}

// Reply returns the result of the only call, or that of CollectReplies for several.
func (r WaitRequest) Reply(result func(i int) (any, error)) (any, error) {
	if len(r.Calls) == 1 {
		return result(0)
	}

	return CollectReplies(len(r.Calls), result)
}

// A WaitFunc sends a WaitRequest. It returns the request's Reply and the number of replicas that have its writes.
type WaitFunc func(context.Context, WaitRequest) (reply any, have int, err error)

type optionalWaitKey struct{}

// WithOptionalWait returns a context for requests that can succeed without the replicas. While a replica lags, their WAIT
// returns immediately. Otherwise a burst of them would take turns timing out on the few connections that WAIT may use.
func WithOptionalWait(ctx context.Context) context.Context {
	return context.WithValue(ctx, optionalWaitKey{}, true)
}

// EvalWait is Send for a WaitRequest. r.Script must be the source, which EvalWait replaces with the digest if the server
// has cached the script.
func (b *Breaker) EvalWait(ctx context.Context, r WaitRequest, send WaitFunc) (any, int, error) {
	type result struct {
		reply any
		have  int
	}

	value, err := Send(ctx, b.replicaBreaker, r.Key(), r, func(ctx context.Context, r WaitRequest) (any, error) {
		reply, have, err := b.replicaBreaker.sendByDigest(ctx, r, send)
		if err == nil && have < r.Replicas {
			err = &FewReplicasError{have}
		}

		return result{reply, have}, err
	})

	got, wasSent := value.(result)
	if wasSent && errors.As(err, new(*FewReplicasError)) {
		return got.reply, got.have, nil
	}

	return got.reply, got.have, err
}

// sendByDigest sends the source on first use and after NOSCRIPT, and the digest otherwise.
func (b *Breaker) sendByDigest(ctx context.Context, r WaitRequest, send WaitFunc) (any, int, error) {
	if sha, wasSent := b.digests.LoadOrStore(r.Script); wasSent {
		byDigest := r
		byDigest.Script = sha
		byDigest.IsDigest = true
		reply, have, err := b.sendWait(ctx, byDigest, send)
		if err == nil || !script.IsScriptUnknown(script.ErrorText(err)) {
			return reply, have, err
		}
	}

	return b.sendWait(ctx, r, send)
}

// sendWait sends r, and records when its reply is due.
func (b *Breaker) sendWait(ctx context.Context, r WaitRequest, send WaitFunc) (any, int, error) {
	if b.replicasLag.Load() && ctx.Value(optionalWaitKey{}) != nil {
		r.Replicas = 0
	}

	// The request may have spent time in the queue, or in the WAIT that was pipelined behind a failed EVALSHA. A WAIT that
	// outlasted the deadline would cost the connection, and hide that the replicas are the cause.
	if deadline, ok := ctx.Deadline(); ok {
		r.Timeout = min(r.Timeout, max(time.Until(deadline)/4*3, time.Millisecond))
	}

	due := time.Now().Add(r.Timeout + nearbySilence) // Redis checks timeouts only periodically

	b.mu.Lock()
	if due.After(b.waitsDue) {
		b.waitsDue = due
	}
	b.mu.Unlock()

	reply, have, err := send(ctx, r)
	if err == nil && r.Replicas > 0 {
		b.replicasLag.Store(have < r.Replicas)
	}

	return reply, have, err
}
