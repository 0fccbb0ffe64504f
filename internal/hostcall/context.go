package hostcall

import "context"

// A Parent derives a context whose cancel function calls no method of the original context, so that any goroutine can
// call it. The zero value is ready for one call of WithCancelCause. Embed it to save an allocation.
//
// A standard cancel function calls its parent's Done and Value to find the ancestor that it is registered with, or the
// stop function from its parent's AfterFunc. A Parent looks up the first two in advance, which is valid because a
// context must always return the same results. It hides AfterFunc.
type Parent struct {
	context.Context
	done     <-chan struct{}
	ancestor any // the value for ancestorKey
}

// WithCancelCause is like [context.WithCancelCause].
func (p *Parent) WithCancelCause(ctx context.Context) (context.Context, context.CancelCauseFunc) {
	p.Context = ctx
	p.done = ctx.Done()
	if p.done != nil {
		p.ancestor = ctx.Value(ancestorKey)
	}

	return context.WithCancelCause(p)
}

// Done returns the original context's channel.
func (p *Parent) Done() <-chan struct{} { return p.done }

// Value returns the original context's value for a key.
func (p *Parent) Value(key any) any {
	if key == ancestorKey {
		return p.ancestor
	}

	return p.Context.Value(key)
}

// GuardValues returns a context like ctx whose Value method goes through r, and returns nil while that is blocked.
func GuardValues(ctx context.Context, r *Runner) context.Context { return guardedValues{ctx, r} }

type guardedValues struct {
	context.Context
	reads *Runner
}

func (g guardedValues) Value(key any) any {
	result := make(chan any, 1)
	g.reads.Run(func() { result <- g.Context.Value(key) })
	select {
	case value := <-result:
		return value
	default:
		return nil
	}
}

// ancestorKey is the unexported key with which package context finds the nearest cancelable ancestor.
var ancestorKey = func() any {
	spy := &keySpy{Context: context.Background()}
	_ = context.Cause(spy)
	return spy.key
}()

// A keySpy is a canceled context that records the key that is looked up in it.
type keySpy struct {
	context.Context
	key any
}

func (*keySpy) Err() error { return context.Canceled }

func (s *keySpy) Value(key any) any {
	s.key = key
	return nil
}
