package database

import (
	"context"
	"database/sql"
	"fmt"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/sql/sqlopen"
	"github.com/lockkeeper/lockkeeper/internal/test/sqltest"
	"github.com/lockkeeper/lockkeeper/lab/rig"
	"github.com/lockkeeper/lockkeeper/sqlfence"
)

// A Variant is a kind of database, and for SQLite its journal mode.
type Variant struct {
	Kind               sqlfence.Dialect
	HasRollbackJournal bool // instead of write-ahead logging
}

// Variants are the databases by their names on a command line.
var Variants = map[string]Variant{
	"sqlite":          {Kind: sqlfence.SQLite},
	"sqlite-rollback": {Kind: sqlfence.SQLite, HasRollbackJournal: true},
	"postgres":        {Kind: sqlfence.Postgres},
	"mariadb":         {Kind: sqlfence.MariaDB},
	"mysql":           {Kind: sqlfence.MySQL},
}

func (v Variant) String() string {
	if v.HasRollbackJournal {
		return v.Kind.String() + " with a rollback journal"
	}

	return v.Kind.String()
}

// A Database is a database for one run: a server of its own, or a SQLite file.
type Database struct {
	Variant
	URL    string          // for Open
	Server *sqltest.Server // nil for SQLite
}

// Start starts a server with its default durability. For SQLite, it creates a file in dir.
func Start(ctx context.Context, v Variant, dir string) (*Database, error) {
	d := &Database{Variant: v}
	kind := v.Kind
	of := map[sqlfence.Dialect]sqltest.Kind{sqlfence.Postgres: sqltest.Postgres, sqlfence.MariaDB: sqltest.MariaDB, sqlfence.MySQL: sqltest.MySQL}
	switch {
	case v.HasRollbackJournal:
		path := filepath.Join(dir, "rollback.db")
		d.URL = "sqlite:" + path
		return d, os.WriteFile(path, nil, 0o600) // an existing file keeps SQLite's default journal
	case kind == sqlfence.SQLite:
		d.URL = "sqlite:" + filepath.Join(dir, "flush.db")
		db, _, err := sqlopen.Open(ctx, d.URL) // a new file gets write-ahead logging
		if err != nil {
			return nil, err
		}

		return d, db.Close()
	case of[kind] == 0:
		return nil, fmt.Errorf("database: no database of kind %s", kind)
	}

	var err error
	if d.Server, err = sqltest.Run(ctx, of[kind], sqltest.Durable()); err != nil {
		return nil, err
	}

	if d.URL, err = d.Server.CreateDatabase(ctx, "lab"); err != nil {
		_ = d.Server.Close() // the first error is the cause
		return nil, err
	}

	if kind == sqlfence.MySQL { // Open does not ask the server what it is
		d.URL = strings.Replace(d.URL, "mariadb:", "mysql:", 1)
	}

	return d, nil
}

// Open opens a database with the settings of lockkeeper flush run. It sends nothing.
func Open(rawURL string) (*sql.DB, error) {
	d, err := sqlopen.Parse(rawURL)
	if err != nil {
		return nil, err
	}

	return d.Prepare()
}

// PlainMySQLOptions are the DSN options that GORM's documentation recommends. They leave interpolateParams off.
const PlainMySQLOptions = "charset=utf8mb4&parseTime=True&loc=Local"

// OpenPlain opens a database as a Go service does: with sql.Open, and without the binary's session settings.
func OpenPlain(kind sqlfence.Dialect, rawURL string) (*sql.DB, error) {
	switch kind {
	case sqlfence.Postgres:
		return sql.Open("pgx", rawURL)
	case sqlfence.SQLite:
		const options = "?_txlock=immediate&_pragma=busy_timeout(5000)"
		return sql.Open("sqlite", strings.TrimPrefix(rawURL, "sqlite:")+options)
	}

	u, err := url.Parse(rawURL)
	if err != nil {
		return nil, err
	}

	return sql.Open("mysql", fmt.Sprintf("%s@tcp(%s)%s?%s", u.User, u.Host, u.Path, PlainMySQLOptions))
}

// CPU returns the CPU time of the server's processes together. It is 0 for SQLite.
func (d *Database) CPU() time.Duration {
	if d.Server == nil {
		return 0
	}

	return rig.CPUOfChild(map[sqltest.Kind]string{sqltest.Postgres: "postgres", sqltest.MariaDB: "mariadbd", sqltest.MySQL: "mysqld"}[d.Server.Kind()], d.Server.Port())
}

// Close ends the server.
func (d *Database) Close() error {
	if d.Server == nil {
		return nil
	}

	return d.Server.Close()
}
