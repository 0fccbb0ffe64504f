package redistest

import "context"

// A NoDeadlineConn ignores the deadlines of scripts, so that a slow host isn't mistaken for an unresponsive Redis.
// Use it for code that sets its own short timeouts.
type NoDeadlineConn struct{ *Conn }

// EvalSha is that of Conn, without the deadline.
func (c NoDeadlineConn) EvalSha(ctx context.Context, sha string, keys, args []string) (any, error) {
	return c.Conn.EvalSha(WithoutDeadline(ctx), sha, keys, args)
}

// Eval is that of Conn, without the deadline.
func (c NoDeadlineConn) Eval(ctx context.Context, src string, keys, args []string) (any, error) {
	return c.Conn.Eval(WithoutDeadline(ctx), src, keys, args)
}

// WithoutDeadline removes the deadline and cancellation from ctx, unless it is already canceled.
func WithoutDeadline(ctx context.Context) context.Context {
	if ctx.Err() == context.Canceled {
		return ctx
	}

	return context.WithoutCancel(ctx)
}
