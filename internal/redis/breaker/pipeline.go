package breaker

import (
	"context"

	"github.com/lockkeeper/lockkeeper/internal/redis/script"
)

// A PipelineFunc runs a cached script at most once per call. Like all adapter requests, it goes through the server's
// breaker. It returns the results of CollectReplies.
type PipelineFunc func(ctx context.Context, sha string, calls []script.Call) ([]any, error)

// A Wrapper is a Conn that passes all scripts to an adapter unchanged.
type Wrapper interface{ Adapter() script.Runner }

// CanPipeline reports whether conn's requests may use Pipeline, or PipelineWait if they wait for replicas. b may be
// nil.
//
// Pipelines bypass conn's methods, so they are disabled for an application's type that embeds the adapter, which may
// rewrite keys or trace requests.
func (b *Breaker) CanPipeline(conn script.Runner, waits bool) bool {
	if wrapper, ok := conn.(Wrapper); ok {
		conn = wrapper.Adapter()
	}

	if b == nil || b.client.Conn != conn {
		return false
	}

	if waits {
		return b.client.PipelineWait != nil
	}

	return b.client.Pipeline != nil
}

// Pipeline calls Client.Pipeline.
func (b *Breaker) Pipeline(ctx context.Context, sha string, calls []script.Call) (replies []any, err error) {
	defer script.Recover(&err)

	return b.client.Pipeline(ctx, sha, calls)
}

// PipelineWait is EvalWait with Client.PipelineWait.
func (b *Breaker) PipelineWait(ctx context.Context, r WaitRequest) (reply any, have int, err error) {
	return b.EvalWait(ctx, r, b.client.PipelineWait)
}

// CollectReplies combines the results of the n calls in a pipeline. A call that was refused or not sent gets a nil reply,
// and needs a separate request.
//
// The pipeline as a whole fails if the outcome of a call is unknown, or if all calls have failed. Callers undo nothing
// after an error that proves that nothing was written, so they get one only if that is true of every call.
func CollectReplies(n int, result func(i int) (any, error)) ([]any, error) {
	replies := make([]any, n)
	var failure error
	hasReply := false
	for i := range replies {
		reply, err := result(i)
		if err == nil {
			replies[i], hasReply = reply, true
			continue
		}

		line := script.ErrorText(err)
		mayHaveWritten := !IsUnsent(err) && !script.NoEffect(script.Code(line), line)
		if mayHaveWritten && line == "" {
			return nil, err
		}

		if mayHaveWritten || failure == nil {
			failure = err
		}
	}

	if !hasReply {
		return nil, failure
	}

	return replies, nil
}
