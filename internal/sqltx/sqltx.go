package sqltx

import (
	"context"
	"database/sql"
)

// A Beginner starts transactions. Unless it fails, the caller must call end, which rolls back a transaction that hasn't
// committed and releases its connection.
type Beginner func(ctx context.Context, opts *sql.TxOptions) (tx *sql.Tx, end func(), err error)

// Plain returns a Beginner for ordinary transactions on pool.
func Plain(pool *sql.DB) Beginner {
	return func(ctx context.Context, opts *sql.TxOptions) (*sql.Tx, func(), error) {
		tx, err := pool.BeginTx(ctx, opts)
		if err != nil {
			return nil, nil, err
		}
		return tx, func() { _ = tx.Rollback() }, nil
	}
}

// Run calls f in a new transaction, and commits unless f fails or panics.
func (begin Beginner) Run(ctx context.Context, opts *sql.TxOptions, f func(tx *sql.Tx) error) error {
	tx, end, err := begin(ctx, opts)
	if err != nil {
		return err
	}
	defer end()

	if err := f(tx); err != nil {
		return err
	}
	return tx.Commit()
}

type beginnerKey struct{}

// WithBeginner returns a context for sqlfence's Store.Claim. The claim starts all of its transactions with begin,
// including those of later writes.
func WithBeginner(ctx context.Context, begin Beginner) context.Context {
	return context.WithValue(ctx, beginnerKey{}, begin)
}

// BeginnerFrom returns the Beginner that WithBeginner attached to ctx, or else the Plain one for pool.
func BeginnerFrom(ctx context.Context, pool *sql.DB) Beginner {
	if begin, ok := ctx.Value(beginnerKey{}).(Beginner); ok {
		return begin
	}
	return Plain(pool)
}
