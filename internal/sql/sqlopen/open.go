package sqlopen

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"time"

	"github.com/lockkeeper/lockkeeper/sqlfence"
)

// ErrURL is returned for a URL that names no usable database.
var ErrURL = errors.New("database URL")

// conns is how many connections a process has. It writes on one at a time, and reads on the others meanwhile.
const conns = 4

// firstConnect limits how long Open waits for a database to answer.
const firstConnect = 15 * time.Second

// limits are the time limits of a server's session, so that a stopped client does not keep its locks.
type limits struct {
	idle      time.Duration // in a transaction, and on MySQL outside of one as well
	lock      time.Duration // waiting for a lock
	statement time.Duration // running; MySQL can limit only a SELECT
	mysqlLock time.Duration // takes the place of lock on MySQL, where a write of the flush can't ask for less
}

// usual are the limits of a session.
var usual = limits{idle: 5 * time.Second, lock: 5 * time.Second, mysqlLock: time.Second, statement: time.Minute}

// A Database is a database that a URL names. The zero value is none.
type Database struct {
	kind   sqlfence.Dialect
	path   string  // of the SQLite file
	server *server // of the others; it never changes
	limits limits
	access Access

	tripleSlash bool // the URL is sqlite:///PATH, which SQLAlchemy reads as a relative path

	password       string
	passwordSource PasswordSource // replaces the password; nil is none
}

// forms are the valid forms of a URL, for error messages.
const forms = "sqlite:PATH, postgres://USER@HOST/DATABASE, mysql://USER@HOST/DATABASE or mariadb://USER@HOST/DATABASE"

// Parse reads a URL. It connects to nothing, and needs none of the files that the URL names. Its errors match ErrURL.
func Parse(url string) (Database, error) {
	scheme, rest, hasScheme := strings.Cut(url, ":")
	isFile := !hasScheme && (strings.HasSuffix(url, ".db") || strings.HasSuffix(url, ".sqlite"))
	pasted := trimPasted(url)
	switch {
	case strings.EqualFold(scheme, "sqlite") && hasScheme:
		return sqliteFile(rest)
	case keywordStart.MatchString(pasted) && (!isFile || strings.Contains(pasted, "dbname=")):
		return parseServer(sqlfence.Postgres, pasted, splitKeywords)
	case isFile:
		return sqliteFile(url)
	}

	if kind := kindOfScheme(pasted); kind != 0 {
		return parseServer(kind, pasted, splitURL)
	}

	if url == "" {
		return Database{}, fmt.Errorf("%w: empty; use %s", ErrURL, forms)
	}

	if strings.HasPrefix(url, "$") {
		return Database{}, fmt.Errorf("%w: got an unexpanded variable; pass its value instead (in a shell, use double quotes)", ErrURL)
	}

	if strings.HasPrefix(url, `"sqlite:`) || strings.HasPrefix(url, "'sqlite:") {
		return Database{}, fmt.Errorf("%w: remove the quotes around it (docker --env-file keeps them)", ErrURL)
	}

	// Don't repeat the text: it may contain a password.
	return Database{}, fmt.Errorf("%w: unknown database type; use %s", ErrURL, forms)
}

// Open opens the database that a URL names, and checks that it is usable. The caller closes it.
func Open(ctx context.Context, url string) (*sql.DB, sqlfence.Dialect, error) {
	d, err := Parse(url)
	if err != nil {
		return nil, 0, err
	}

	return d.Open(ctx)
}

// Open connects to the database and checks that it is usable. It also returns the kind, which is MySQL
// or MariaDB whatever the URL says. By default, it creates a missing SQLite file; see Access. Open takes
// 15 seconds at most, unless the URL allows more. The caller closes the database.
func (d Database) Open(ctx context.Context) (*sql.DB, sqlfence.Dialect, error) {
	timeout := firstConnect
	if d.server != nil {
		timeout = max(timeout, d.server.connectTime)
	}

	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()

	switch d.kind {
	case sqlfence.SQLite:
		db, err := d.openSQLite(ctx)
		return db, d.kind, err
	case sqlfence.Postgres:
		db, err := d.openPostgres(ctx)
		return db, d.kind, err
	case sqlfence.MySQL, sqlfence.MariaDB:
		return d.openMySQL(ctx)
	}

	return nil, 0, fmt.Errorf("%w: empty", ErrURL)
}

// Prepare returns the database without connecting: its first use does that. It is for work that does
// not need the database, such as printing a migration.
func (d Database) Prepare() (*sql.DB, error) {
	switch d.kind {
	case sqlfence.SQLite:
		return d.prepareSQLite()
	case sqlfence.Postgres:
		return d.preparePostgres(d.server.postgres.initialFallbacks())
	case sqlfence.MySQL, sqlfence.MariaDB:
		return d.mysqlPool(mysqlParams(d.kind, d.limits))
	}

	return nil, fmt.Errorf("%w: empty", ErrURL)
}

// Kind returns the kind in the URL. Open may find MariaDB behind a URL for MySQL, and the reverse. It
// is 0 for the zero value.
func (d Database) Kind() sqlfence.Dialect { return d.kind }

// WithLimits returns the database with other limits of its sessions, so that tests need not wait for
// the usual ones.
func (d Database) WithLimits(idle, lock time.Duration) Database {
	d.limits.idle, d.limits.lock, d.limits.mysqlLock = idle, lock, lock
	return d
}

// WithPassword returns the database with another password than the URL's, such as one from the
// environment. It has no effect for SQLite.
func (d Database) WithPassword(password string) Database {
	if d.kind != sqlfence.SQLite {
		d.password = password
	}

	return d
}

// A PasswordSource has a password that may change. It is safe for concurrent use.
type PasswordSource interface {
	Password() string
}

// WithPasswordSource returns the database with a password that each new connection asks for.
func (d Database) WithPasswordSource(source PasswordSource) Database {
	d.passwordSource = source
	return d
}

// HasPassword reports whether the database has a password, from its URL or from elsewhere.
func (d Database) HasPassword() bool {
	return d.password != "" || d.passwordSource != nil
}

// LogValue returns the database's name for logs, without a password.
func (d Database) LogValue() slog.Value { return slog.StringValue(d.String()) }

// String names the database to people, without a password.
func (d Database) String() string {
	if d.server == nil {
		return "sqlite:" + d.path
	}

	return d.server.String()
}

// Address names the database on the network, whoever the user is. It returns "" for a file.
func (d Database) Address() string {
	if d.server == nil {
		return ""
	}

	return strings.Join(d.server.addresses, ",") + "/" + d.server.name
}

// User returns the name of the user at the server, or "" for a file.
func (d Database) User() string {
	if d.server == nil {
		return ""
	}

	return d.server.user
}

// URLWithoutPassword is String with the options of the URL, such as the one that demands TLS.
func (d Database) URLWithoutPassword() string {
	if d.server == nil {
		return d.String()
	}

	return d.String() + d.server.options.without("sslpassword").query()
}

// limitPool limits the connections to a server. The pool closes idle ones before the server does.
func limitPool(db *sql.DB, idle time.Duration) *sql.DB {
	db.SetMaxOpenConns(conns)
	db.SetMaxIdleConns(conns)
	db.SetConnMaxIdleTime(idle * 3 / 5)
	return db
}
