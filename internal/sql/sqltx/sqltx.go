package sqltx

import (
	"context"
	"database/sql"
)

// An Outcome says how to end a transaction.
type Outcome int

// The outcomes of a transaction.
const (
	Rollback Outcome = iota
	Commit
)

// Apply commits tx or rolls it back.
func (o Outcome) Apply(tx *sql.Tx) error {
	if o == Commit {
		return tx.Commit()
	}
	return tx.Rollback()
}

// An EndFunc ends a transaction and releases its connection.
type EndFunc func(Outcome) error

// Rollback ends the transaction without committing. It ignores errors, because the server also rolls back if the
// connection has failed.
func (end EndFunc) Rollback() { _ = end(Rollback) }

// A Beginner starts transactions. Unless it fails, the caller must call end exactly once.
type Beginner func(ctx context.Context, opts *sql.TxOptions) (tx *sql.Tx, end EndFunc, err error)

// Plain returns a Beginner for ordinary transactions on pool.
func Plain(pool *sql.DB) Beginner {
	return func(ctx context.Context, opts *sql.TxOptions) (*sql.Tx, EndFunc, error) {
		tx, err := pool.BeginTx(ctx, opts)
		if err != nil {
			return nil, nil, err
		}
		return tx, func(o Outcome) error { return o.Apply(tx) }, nil
	}
}

// Run calls f in a new transaction, and commits unless f fails or panics.
func (begin Beginner) Run(ctx context.Context, opts *sql.TxOptions, f func(tx *sql.Tx) error) error {
	tx, end, err := begin(ctx, opts)
	if err != nil {
		return err
	}
	isCommitting := false
	defer func() {
		if !isCommitting {
			end.Rollback()
		}
	}()

	if err := f(tx); err != nil {
		return err
	}
	isCommitting = true
	return end(Commit)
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
