package sqlopen

import (
	"context"
	"database/sql/driver"
	"errors"
	"fmt"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/backoff"
)

// With a rollback journal, a commit waits for the current readers, and keeps new ones out in the meantime:
// https://sqlite.org/lockingv3.html#writer_starvation. This file makes a blocked commit give up within a second, so that
// one long query doesn't make the application's other queries time out.

const (
	usualWait  = "busy_timeout(5000)"
	commitWait = "busy_timeout(600)" // leaves time for the transaction itself, and for a reader's polls every 100 ms
	noWait     = "busy_timeout(0)"

	// readersTurn is the pause after a blocked commit, in which the waiting readers acquire their locks.
	readersTurn = 400 * time.Millisecond

	// spillLate raises the size at which a transaction spills its cache to the file from 2 MiB to 32 MiB. From then on,
	// it keeps readers out: https://sqlite.org/pragma.html#pragma_cache_spill
	spillLate = "cache_spill(-32768)"

	// statementAttempts lets a statement outside a transaction wait about as long as usualWait.
	statementAttempts = 5
)

// The costs of a rollback journal, for the log and for doctor.
const (
	RollbackJournalNote = "the SQLite file uses a rollback journal"
	RollbackJournalCost = "readers and backups need a busy timeout, or .dump can silently be empty; " +
		"a long query holds up the flush, so Redis keys can expire unwritten, and if such queries overlap, only WAL helps"
)

// A fileConn is a connection of the SQLite driver.
type fileConn interface {
	driver.Conn
	driver.ConnBeginTx
	driver.ConnPrepareContext
	driver.ExecerContext
	driver.QueryerContext
	driver.Pinger
	driver.SessionResetter
	driver.Validator
}

// adaptToJournal returns conn itself if its file uses write-ahead logging, which no program can turn off while conn is
// open. It closes conn if it fails.
func adaptToJournal(ctx context.Context, conn fileConn) (fileConn, error) {
	mode, err := readJournalMode(ctx, conn)
	if err != nil {
		return nil, errors.Join(err, conn.Close())
	}

	if mode == walMode {
		return conn, nil
	}

	if _, err := conn.ExecContext(ctx, "PRAGMA "+spillLate, nil); err != nil {
		return nil, errors.Join(err, conn.Close())
	}

	return &yieldingConn{fileConn: conn}, nil
}

func readJournalMode(ctx context.Context, conn fileConn) (string, error) {
	rows, err := conn.QueryContext(ctx, "PRAGMA journal_mode", nil)
	if err != nil {
		return "", err
	}

	row := make([]driver.Value, 1)
	err = rows.Next(row)
	mode, _ := row[0].(string)
	return mode, errors.Join(err, rows.Close())
}

// A yieldingConn is a connection whose commits give way to long queries.
type yieldingConn struct {
	fileConn
	isInTransaction bool
}

// ExecContext treats a statement outside a transaction as a commit. SQLite rolls it back if it is blocked, so it is safe
// to repeat. If query has several statements, they must be idempotent.
func (c *yieldingConn) ExecContext(ctx context.Context, query string, args []driver.NamedValue) (result driver.Result, err error) {
	if c.isInTransaction {
		return c.fileConn.ExecContext(ctx, query, args)
	}

	for range statementAttempts {
		err = c.commit(ctx, func() (err error) {
			result, err = c.fileConn.ExecContext(ctx, query, args)
			return err
		})
		if !isBusy(err) {
			return result, err
		}
	}

	return nil, fmt.Errorf("a long query or transaction is blocking the write: %w", err)
}

func (c *yieldingConn) BeginTx(ctx context.Context, opts driver.TxOptions) (driver.Tx, error) {
	tx, err := c.fileConn.BeginTx(ctx, opts)
	if err != nil {
		return nil, err
	}

	c.isInTransaction = true
	c.setWait(noWait) // it has the write lock, so only a spill could wait, which SQLite can also skip
	return &yieldingTx{tx: tx, conn: c, ctx: ctx}, nil
}

// commit calls write with commitWait in effect. If write is blocked, it must release its locks.
func (c *yieldingConn) commit(ctx context.Context, write func() error) error {
	c.setWait(commitWait)
	defer c.setWait(usualWait)

	err := write()
	if isBusy(err) {
		c.giveReadersATurn(ctx)
	}

	return err
}

// giveReadersATurn pauses in an empty transaction. That admits readers, and keeps another worker from starting a blocked
// commit of its own right away.
func (c *yieldingConn) giveReadersATurn(ctx context.Context) {
	c.setWait(noWait)
	if tx, err := c.fileConn.BeginTx(ctx, driver.TxOptions{}); err == nil { // otherwise, another writer has the lock
		defer func() { _ = tx.Rollback() }() // it has written nothing
	}

	_ = backoff.Sleep(ctx, readersTurn, nil) // the caller reports the blocked commit
}

func (c *yieldingConn) setWait(pragma string) {
	_, _ = c.fileConn.ExecContext(context.Background(), "PRAGMA "+pragma, nil) // it neither waits nor touches the file
}

type yieldingTx struct {
	tx   driver.Tx
	conn *yieldingConn
	ctx  context.Context // the transaction's, because Commit gets none
}

func (t *yieldingTx) Commit() error {
	t.conn.isInTransaction = false
	err := t.conn.commit(t.ctx, t.tx.Commit) // the driver rolls back if the commit fails
	if isBusy(err) {
		return fmt.Errorf("a long query is blocking the commit, because the file doesn't use write-ahead logging: %w", err)
	}

	return err
}

func (t *yieldingTx) Rollback() error {
	t.conn.isInTransaction = false
	defer t.conn.setWait(usualWait)

	return t.tx.Rollback()
}
