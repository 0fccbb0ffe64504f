package sqlopen

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"sync"

	"github.com/lockkeeper/lockkeeper/sqlfence"
)

// SQLite finds a journal by the file's name. Even to read, a connection to a moved file would replay and delete the
// journal of the next file with that name, which destroys both: https://sqlite.org/howtocorrupt.html#unlink

// A pathConn is a connection that leaves the pool once its file has been moved, deleted or replaced.
type pathConn struct {
	fileConn
	path    string
	opened  fs.FileInfo
	logPath string // "" if the connection is read-only
}

func (c *pathConn) hasMoved() bool {
	now, err := os.Stat(c.path)
	return err != nil || !os.SameFile(c.opened, now)
}

// ResetSession is called before the pool reuses the connection.
func (c *pathConn) ResetSession(ctx context.Context) error {
	if c.hasMoved() {
		return driver.ErrBadConn
	}

	return c.fileConn.ResetSession(ctx)
}

// Close first empties a write-ahead log that has stayed behind into the moved file. SQLite would apply it to the next
// file of that name.
func (c *pathConn) Close() error {
	if hasContent(c.logPath) && c.hasMoved() {
		_, _ = c.ExecContext(context.Background(), "PRAGMA wal_checkpoint(TRUNCATE)", nil) // the busy timeout limits it
	}

	return c.fileConn.Close()
}

// ErrReplaced is returned by a guard if the database's file was replaced.
var ErrReplaced = errors.New("the file was replaced while it was open; writes to the old file are lost")

// ErrMissing is returned by a guard while the database's file is not there.
var ErrMissing = errors.New("the file was moved or deleted while it was open: put it back")

// Guard returns a check for flush.SQL.Guard, which fails while the file is missing, and once after it was replaced. It
// then closes the idle connections of db. The check is safe for concurrent use, and nil if the database is not a file.
func (d Database) Guard(db *sql.DB) func() error {
	if d.kind != sqlfence.SQLite {
		return nil
	}

	var mu sync.Mutex
	last, _ := os.Stat(d.path) // nil while the file is missing
	return func() error {
		mu.Lock()
		defer mu.Unlock()

		now, err := os.Stat(d.path)
		isReplaced := last != nil && !os.SameFile(last, now)
		last = now
		switch {
		case errors.Is(err, fs.ErrNotExist):
			err = ErrMissing
		case err == nil && isReplaced:
			err = ErrReplaced
		case err == nil:
			return nil
		}

		db.SetMaxIdleConns(0)
		db.SetMaxIdleConns(conns)
		return fmt.Errorf("database %s: %w", d, err)
	}
}
