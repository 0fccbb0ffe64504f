package store

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"net/url"
	"strconv"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/stdlib"
)

// postgresParams are set on every connection, as sqlfence.Postgres needs them. The time zone stays the
// database's own, which the user's statements expect. The flush sets UTC for its own writes.
func postgresParams(l limits) map[string]string {
	ms := func(d time.Duration) string { return strconv.FormatInt(d.Milliseconds(), 10) }
	return map[string]string{
		"idle_in_transaction_session_timeout": ms(l.idle),
		"lock_timeout":                        ms(l.lock),
		"statement_timeout":                   ms(l.statement),
		// The server notices in about the same time that a client's machine has gone.
		"tcp_user_timeout":        ms(2 * l.idle),
		"tcp_keepalives_idle":     "5",
		"tcp_keepalives_interval": "2",
		"tcp_keepalives_count":    "3",
	}
}

// postgresConfig returns the settings of connections. If the URL lacks something, such as the file of
// the authority's certificate, it comes from libpq's environment variables.
func (d Database) postgresConfig() (*pgx.ConnConfig, error) {
	s := d.server
	query := url.Values{}
	if s.tls != "" {
		query.Set("sslmode", s.tls)
	}
	u := url.URL{Scheme: "postgres", User: url.User(s.user), Host: s.address(), Path: "/" + s.name, RawQuery: query.Encode()}
	if s.password != "" {
		u.User = url.UserPassword(s.user, s.password)
	}
	cfg, err := pgx.ParseConfig(u.String())
	if err != nil {
		return nil, fmt.Errorf("database %s: %w", d, err) // pgx leaves the password out
	}
	cfg.RuntimeParams["application_name"] = "lockkeeper"
	cfg.RuntimeParams["client_encoding"] = "UTF8" // poolers accept this one
	// Without this, a replica would refuse only the first write.
	cfg.ValidateConnect = pgconn.ValidateConnectTargetSessionAttrsReadWrite
	if s.pooler {
		// A statement prepared in one session does not exist in the next, and a pooler refuses most
		// session settings: set them for the role.
		cfg.DefaultQueryExecMode = pgx.QueryExecModeExec
		return cfg, nil
	}
	for name, value := range postgresParams(d.limits) {
		cfg.RuntimeParams[name] = value
	}
	return cfg, nil
}

func (d Database) preparePostgres() (*sql.DB, error) {
	cfg, err := d.postgresConfig()
	if err != nil {
		return nil, err
	}
	return limitPool(stdlib.OpenDB(*cfg), time.Minute), nil
}

func (d Database) openPostgres(ctx context.Context) (*sql.DB, error) {
	db, err := d.preparePostgres()
	if err != nil {
		return nil, err
	}
	if err := db.PingContext(ctx); err != nil {
		return nil, errors.Join(d.explain(err), db.Close())
	}
	return db, nil
}
