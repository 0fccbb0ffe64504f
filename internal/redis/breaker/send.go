package breaker

import (
	"context"

	"github.com/lockkeeper/lockkeeper/internal/redis/script"
)

// Send waits until b admits the request, and then calls send. It returns by ctx's deadline. send may still be running
// at that point, so the caller must not modify r.
func Send[Request any](ctx context.Context, b *Breaker, key string, r Request, send func(context.Context, Request) (any, error)) (reply any, err error) {
	p, err := b.acquire(ctx, key)
	if err != nil {
		return nil, err
	}

	if !p.extendTo.IsZero() || !p.honorsDeadline && ctx.Done() != nil {
		return sendAsync(ctx, b, key, p, r, send)
	}

	err = errPanicked
	defer func() { b.release(ctx, key, p, err) }()

	return send(ctx, r)
}

var errPanicked = new(script.PanicError)

// sendAsync sends a request from a new goroutine. The request counts as in flight until send returns, even if the
// caller returns earlier.
func sendAsync[Request any](ctx context.Context, b *Breaker, key string, p permit, r Request, send func(context.Context, Request) (any, error)) (any, error) {
	var reply any
	ended := make(chan error, 1)
	go func() {
		ctx := ctx
		if !p.extendTo.IsZero() {
			var cancel context.CancelFunc
			ctx, cancel = context.WithDeadline(context.WithoutCancel(ctx), p.extendTo)
			defer cancel()
		}

		err := script.Catch(func() (err error) {
			reply, err = send(ctx, r)
			return err
		})
		b.release(ctx, key, p, err)
		ended <- err
	}()

	select {
	case err := <-ended:
		return reply, err
	case <-ctx.Done():
		return nil, script.ContextError(ctx, b.client.Name, ctx.Err())
	}
}
