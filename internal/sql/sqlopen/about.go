package sqlopen

import (
	"context"
	"database/sql"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/lockkeeper/lockkeeper/sqlfence"
)

// Version returns the name and version of the database, such as "PostgreSQL 15.8", or "" if it does not tell.
func (d Database) Version(ctx context.Context, db *sql.DB) string {
	query, name := "SELECT VERSION()", "MySQL "
	switch d.kind {
	case sqlfence.SQLite:
		query, name = "SELECT sqlite_version()", "SQLite "
	case sqlfence.Postgres:
		query, name = "SHOW server_version", "PostgreSQL "
	}

	var text string
	if err := db.QueryRowContext(ctx, query).Scan(&text); err != nil {
		return ""
	}

	number, rest, _ := strings.Cut(text, "-")
	if strings.Contains(strings.ToLower(rest), "mariadb") {
		name = "MariaDB "
	}

	number, _, _ = strings.Cut(number, " ")
	return name + number
}

// A LooseSetting is a setting with which the server can lose commits in a crash, and which no session can override.
type LooseSetting struct {
	Now, Safe string // as NAME = VALUE
}

// Settings are those of a server on which the flush relies, and which this package can't always set.
type Settings struct {
	IdleForever    bool // the server never ends the transaction of a stopped client, as is usual behind a pooler
	HidesIdleLimit bool
	Dropped        []string // the names of the settings in PGOPTIONS that a pooler has not passed on

	HasRollbackJournal bool // an SQLite file doesn't use write-ahead logging

	Loose  []LooseSetting
	Hidden []string // the names of those that may be loose, and that the server does not tell
}

// LimitsForRole returns the statements that set the session timeouts on a PostgreSQL role, which also works behind a
// pooler. They have a placeholder for the role, because the current one may also be the application's.
func LimitsForRole() (statements []string) {
	for _, name := range []string{"idle_in_transaction_session_timeout", "lock_timeout", "statement_timeout"} {
		statements = append(statements, "ALTER ROLE YOUR_FLUSH_ROLE SET "+name+" = "+postgresParams(usual)[name])
	}

	return statements
}

// ReadSettings asks the server for its settings.
func (d Database) ReadSettings(ctx context.Context, db *sql.DB) (found Settings) {
	// See https://www.postgresql.org/docs/current/non-durability.html and
	// https://dev.mysql.com/doc/refman/8.4/en/innodb-parameters.html#sysvar_innodb_flush_log_at_trx_commit.
	type setting struct {
		name, query string
		safe        []string
	}
	var settings []setting
	switch d.kind {
	case sqlfence.SQLite:
		isWAL, err := usesWAL(ctx, db)
		found.HasRollbackJournal = err == nil && !isWAL
	case sqlfence.Postgres:
		var limit string
		found.HidesIdleLimit = db.QueryRowContext(ctx, "SHOW idle_in_transaction_session_timeout").Scan(&limit) != nil
		found.IdleForever, found.Dropped = limit == "0", d.findDroppedVariables(ctx, db)
		if !isNeon(ctx, db) { // its storage service makes commits durable, and fsync is always off
			settings = []setting{{"fsync", "SHOW fsync", []string{"on"}}}
		}
	default: // MariaDB's 3 syncs more often than 1
		settings = []setting{{"innodb_flush_log_at_trx_commit", "SELECT @@innodb_flush_log_at_trx_commit", []string{"1", "3"}},
			{"sync_binlog", "SELECT IF(@@log_bin, @@sync_binlog, 1)", []string{"1"}}}
	}

	for _, s := range settings {
		var value string
		switch err := db.QueryRowContext(ctx, s.query).Scan(&value); {
		case err != nil:
			found.Hidden = append(found.Hidden, s.name)
		case !slices.Contains(s.safe, value):
			found.Loose = append(found.Loose, LooseSetting{s.name + " = " + value, s.name + " = " + s.safe[0]})
		}
	}

	return found
}

// isNeon reports whether a server has a setting of Neon's extension. Its roles prove nothing, because a dump copies them.
func isNeon(ctx context.Context, db *sql.DB) bool {
	var timeline sql.NullString
	err := db.QueryRowContext(ctx, "SELECT current_setting('neon.timeline_id', true)").Scan(&timeline)
	return err == nil && timeline.String != ""
}

// findDroppedVariables returns Settings.Dropped. Unlike those of a URL, such settings are not refused, because releases
// run with them.
func (d Database) findDroppedVariables(ctx context.Context, db *sql.DB) (names []string) {
	if d.server.postgres.forDriver.get("options") != "" { // that replaces the variable
		return nil
	}

	for _, match := range serverArgument.FindAllStringSubmatch(os.Getenv("PGOPTIONS"), -1) {
		name, value := strings.ReplaceAll(match[1], "-", "_"), escapedByte.ReplaceAllString(match[2], "$1")
		_, isOurs := postgresParams(usual)[name]
		var isSame bool
		if !isOurs && name != "application_name" && db.QueryRowContext(ctx, compareSetting, name, value).Scan(&isSame) == nil && !isSame {
			names = append(names, name)
		}
	}

	return names
}

// IgnoredVariables returns the variables of libpq for security that are set, and that pgx does not read. They are not
// refused as the same options in a URL are, because releases run with them.
func (d Database) IgnoredVariables() (names []string) {
	if d.kind != sqlfence.Postgres {
		return nil
	}

	for _, name := range []string{"PGGSSENCMODE", "PGREQUIRESSL", "PGREQUIREPEER", "PGSSLCRL", "PGSSLCRLDIR", "PGSSLMINPROTOCOLVERSION", "PGSSLMAXPROTOCOLVERSION"} {
		if !slices.Contains([]string{"", "disable", "prefer", "0", "TLSv1.2"}, os.Getenv(name)) {
			names = append(names, name)
		}
	}

	return names
}

// VerifiesLessThanJDBC reports whether connections accept any server certificate, although the JDBC driver that the URL
// was written for verifies it. Such a URL is not rejected, because working deployments use it.
func (d Database) VerifiesLessThanJDBC() bool {
	return d.server != nil && d.server.mysql.verifiesInJDBC && d.server.mysql.tlsMode < tlsVerifyCA
}

// NetworkFileSystem returns the kind of network file system that has the SQLite file, such as nfs, or
// "" if there is none or it is unknown.
func (d Database) NetworkFileSystem() string {
	if d.kind != sqlfence.SQLite {
		return ""
	}

	return networkFileSystem(filepath.Dir(d.path))
}
