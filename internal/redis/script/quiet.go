package script

import "context"

type quietKey struct{}

// WithQuiet returns the context for a subscription that only serves to notice a closed connection. An adapter's Listen
// then sends no periodic pings, and fails rather than take a connection that the application may need.
func WithQuiet(ctx context.Context) context.Context { return context.WithValue(ctx, quietKey{}, true) }

// IsQuiet reports whether ctx comes from WithQuiet.
func IsQuiet(ctx context.Context) bool { return ctx.Value(quietKey{}) != nil }
