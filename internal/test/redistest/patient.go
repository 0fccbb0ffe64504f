package redistest

import "context"

// A NoDeadlineConn runs scripts without the deadlines of their contexts, so that a slow machine does not look like a silent
// Redis. It is for code that sets short timeouts of its own.
type NoDeadlineConn struct{ *Conn }

// EvalSha is that of Conn, without the deadline.
func (c NoDeadlineConn) EvalSha(ctx context.Context, sha string, keys, args []string) (any, error) {
	return c.Conn.EvalSha(WithoutDeadline(ctx), sha, keys, args)
}

// Eval is that of Conn, without the deadline.
func (c NoDeadlineConn) Eval(ctx context.Context, src string, keys, args []string) (any, error) {
	return c.Conn.Eval(WithoutDeadline(ctx), src, keys, args)
}

// WithoutDeadline returns a context that never ends, unless ctx is cancelled already.
func WithoutDeadline(ctx context.Context) context.Context {
	if ctx.Err() == context.Canceled {
		return ctx
	}

	return context.WithoutCancel(ctx)
}
