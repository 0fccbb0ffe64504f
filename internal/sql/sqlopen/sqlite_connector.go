package sqlopen

import (
	"context"
	"crypto/rand"
	"database/sql"
	"database/sql/driver"
	"net/url"
	"os"
	"path/filepath"
	"sync/atomic"

	"modernc.org/sqlite"
)

// commonOptions are set on every connection.
//
//   - busy_timeout: how long to wait for another process's transaction.
//   - temp_store(MEMORY): otherwise a savepoint copies each page that a batch changes into a temporary file.
//   - _error_rc=1: errors without the text of an earlier one.
const commonOptions = "_error_rc=1&_pragma=" + usualWait + "&_pragma=foreign_keys(1)&_pragma=temp_store(MEMORY)"

// writerOptions are set on every connection that can write.
//
//   - _txlock=immediate: a transaction acquires the write lock when it begins. If it read first and acquired the lock
//     later, that could fail, and no timeout would help.
//   - synchronous(EXTRA): a commit is on the disk when it is acknowledged. With NORMAL, or with FULL and a rollback
//     journal, a power loss could undo a commit whose changes are no longer pending in Redis. With write-ahead logging,
//     EXTRA is the same as FULL: https://sqlite.org/pragma.html#pragma_synchronous
const writerOptions = commonOptions + "&_txlock=immediate&_pragma=synchronous(EXTRA)"

// walMode is the result of PRAGMA journal_mode for write-ahead logging. Every other mode has a rollback journal.
const walMode = "wal"

// A fileConnector opens an SQLite file. It may create a missing file for the first connection, but not for later ones:
// the file was there, and may come back.
type fileConnector struct {
	path      string // absolute
	access    Access
	connected atomic.Bool
}

func newFileConnector(path string, access Access) *fileConnector {
	if access == CreateWithWAL && exists(path) {
		access = Create
	}

	return &fileConnector{path: path, access: access}
}

func (c *fileConnector) Driver() driver.Driver { return &sqlite.Driver{} }

func (c *fileConnector) Connect(ctx context.Context) (driver.Conn, error) {
	opened, _ := os.Stat(c.path) // first, so that a replacement in between can't go unnoticed
	name := url.URL{Scheme: "file", OmitHost: true, Path: c.path, RawQuery: c.options()}
	conn, err := c.Driver().Open(name.String())
	if err != nil {
		return nil, err
	}

	c.connected.Store(true)
	if opened == nil { // the connection has created the file
		opened, _ = os.Stat(c.path)
	}

	if c.access == ReadOnly {
		return &pathConn{fileConn: conn.(fileConn), path: c.path, opened: opened}, nil
	}

	writer, err := adaptToJournal(ctx, conn.(fileConn))
	if err != nil {
		return nil, err
	}

	return &pathConn{fileConn: writer, path: c.path, opened: opened, logPath: logPathOf(c.path)}, nil
}

// options returns the query of the next connection's URL.
func (c *fileConnector) options() string {
	switch {
	case c.access == ReadOnly && hasContent(logPathOf(c.path)):
		return commonOptions + "&mode=ro" // otherwise the last connection would copy the log into the file as it closes
	case c.access == ReadOnly:
		return commonOptions + "&mode=rw&_pragma=query_only(1)" // mode=ro would leave -wal and -shm files behind
	case c.access == ReadWrite, c.connected.Load():
		return writerOptions + "&mode=rw"
	case c.access == CreateWithWAL:
		return writerOptions + "&_pragma=journal_mode(WAL)"
	}

	return writerOptions
}

// logPathOf returns where a database file's write-ahead log would be, or "" if the file is missing.
func logPathOf(path string) string {
	path, err := filepath.EvalSymlinks(path)
	if err != nil {
		return ""
	}

	return path + "-wal"
}

func hasContent(path string) bool {
	info, err := os.Stat(path)
	return err == nil && info.Size() > 0
}

// OpenInMemory returns an empty SQLite database that lasts until it is closed.
func OpenInMemory() (*sql.DB, error) {
	// Connections share a memdb database whose name starts with a slash.
	return sql.Open("sqlite", "file:/"+rand.Text()+"?vfs=memdb&"+writerOptions)
}
