package sink

import (
	"context"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/dialect"
	"github.com/lockkeeper/lockkeeper/flush/internal/retry"
)

// Limits keep a transaction from holding up the application.
type Limits struct {
	retry.LockPolicy

	// Deadline limits the duration of the statements that lock the application's rows. Zero means no limit.
	Deadline time.Duration
}

// TxOptions are the worker's options for one transaction.
type TxOptions struct {
	Limits

	// Step says how the transaction advances the job's checkpoint. It is nil if the job has none.
	Step *dialect.CheckpointStep

	// OnExclusive, which may be nil, gets the duration of a transaction whose commit has kept readers out, and how much of
	// that the commit took.
	OnExclusive func(took, commitTook time.Duration)

	// keepsSessionLockWait is set by the Writer if the transaction calls a function that may hide a lock timeout.
	keepsSessionLockWait bool
}

type txOptionsKey struct{}

// WithTxOptions attaches options for Writer.Write to a context, so that they also pass through a flush.Term that wraps
// the Writer.
func WithTxOptions(ctx context.Context, o TxOptions) context.Context {
	return context.WithValue(ctx, txOptionsKey{}, o)
}

// TxOptionsFrom returns the options that WithTxOptions attached to a context, or the zero value.
func TxOptionsFrom(ctx context.Context) TxOptions {
	o, _ := ctx.Value(txOptionsKey{}).(TxOptions)
	return o
}
