package dialect

import (
	"context"
	"database/sql"
	"fmt"
	"math"
	"slices"
	"strings"
)

// postgresSettings decide how PostgreSQL reads and writes values as texts. They last until the end of the
// transaction, so they work behind a pooler, and other users of the connection don't see them.
//
// The order of day and month and the currency stay as the database has them: they say what its owner means
// by 02.01.2024, and by the numbers that its money columns hold.
const postgresSettings = `SELECT set_config('client_encoding', 'UTF8', true), set_config('TimeZone', 'UTC', true),
  set_config('DateStyle', 'ISO', true), set_config('IntervalStyle', 'postgres', true), set_config('extra_float_digits', '1', true),
  set_config('bytea_output', 'hex', true), set_config('array_nulls', 'on', true), set_config('xmloption', 'content', true)`

// ApplySettings keeps the defaults of a session from changing values. Call it before a transaction is
// passed to another method.
func (db *DB) ApplySettings(ctx context.Context, tx *sql.Tx) error {
	if _, is := db.server.(postgres); !is {
		return nil
	}
	_, err := tx.ExecContext(ctx, postgresSettings)
	return err
}

// WithSettings calls f with a Queryer on which ApplySettings is in effect.
func (db *DB) WithSettings(ctx context.Context, q Queryer, f func(q Queryer) error) error {
	pool, isPool := q.(*sql.DB)
	if _, is := db.server.(postgres); !is || !isPool {
		return f(q)
	}
	tx, err := pool.BeginTx(ctx, nil)
	if err != nil {
		return err
	}
	defer func() { _ = tx.Rollback() }() // it has no effect after the commit
	if err := db.ApplySettings(ctx, tx); err != nil {
		return err
	}
	if err := f(tx); err != nil {
		return err
	}
	return tx.Commit()
}

// strictMode makes MySQL and MariaDB refuse values that they would change, also a 0 for an
// AUTO_INCREMENT column. It is in the order in which the servers report it.
const strictMode = "NO_AUTO_VALUE_ON_ZERO,STRICT_ALL_TABLES,NO_ZERO_IN_DATE,NO_ZERO_DATE,ERROR_FOR_DIVISION_BY_ZERO,NO_ENGINE_SUBSTITUTION"

// A mysqlSession says how the sessions of MySQL or MariaDB differ from those that package sqlfence asks for.
// These servers have no settings for one transaction, so each statement makes up for the difference.
type mysqlSession struct {
	mode        string // the sql_mode that statements need, or "" if the session has it
	otherZone   bool
	limitsRows  bool // sql_select_limit is set
	narrowTexts bool // results are not in utf8mb4
}

// readSession returns an error for settings that no statement can override.
func (mysql) readSession(ctx context.Context, q Queryer) (session mysqlSession, err error) {
	err = query(ctx, q, func(rows *sql.Rows) error {
		var mode, zone, client, connection, results sql.NullString
		var limit uint64
		if err := rows.Scan(&mode, &zone, &limit, &client, &connection, &results); err != nil {
			return err
		}
		session = mysqlSession{otherZone: zone.String != "+00:00", limitsRows: limit != math.MaxUint64, narrowTexts: results.String != "utf8mb4"}
		if strings.Contains(mode.String, "NO_BACKSLASH_ESCAPES") { // a driver quotes texts by the mode of the last statement
			session.mode = strictMode + ",NO_BACKSLASH_ESCAPES"
		} else if mode.String != strictMode {
			session.mode = strictMode
		}
		for _, set := range []sql.NullString{client, connection, results} {
			if set.Valid && !strings.HasPrefix(set.String, "utf8") {
				return fmt.Errorf("the connection has the character set %s, which would change texts: open the database with charset=utf8mb4", set.String)
			}
		}
		if strings.Contains(mode.String, "EMPTY_STRING_IS_NULL") {
			return fmt.Errorf("the connection has the sql_mode EMPTY_STRING_IS_NULL, which would change texts: open the database with sql_mode='%s'", strictMode)
		}
		return nil
	}, "SELECT @@sql_mode, @@time_zone, @@sql_select_limit, @@character_set_client, @@character_set_connection, @@character_set_results LIMIT 1")
	return session, err
}

// beginStatement returns the verb of a statement, with the settings that the session lacks.
func (s mysql) beginStatement(p *plan, verb string) string {
	var settings []string
	if p.session.mode != "" {
		settings = append(settings, "sql_mode = '"+p.session.mode+"'")
	}
	if p.zone.name != "" && verb != "SELECT" {
		settings = append(settings, "time_zone = '"+p.zone.name+"'")
	} else if p.session.otherZone && slices.ContainsFunc(p.fits, func(f fit) bool { return f.zoned }) {
		settings = append(settings, "time_zone = '+00:00'")
	}
	if p.session.limitsRows {
		settings = append(settings, "sql_select_limit = 9223372036854775807")
	}
	switch {
	case len(settings) == 0:
		return verb + " "
	case s.mariadb:
		return "SET STATEMENT " + list(settings) + " FOR " + verb + " "
	}
	return verb + " /*+ SET_VAR(" + strings.Join(settings, ") SET_VAR(") + ") */ "
}
