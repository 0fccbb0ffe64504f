package sqlopen

import (
	"cmp"
	"context"
	"crypto/tls"
	"database/sql"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/stdlib"

	"github.com/lockkeeper/lockkeeper/internal/sql/sqlerr"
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

// postgresFallbacks lists the features that a connection disables to work with a pooler or an old server. In
// transaction mode, a pooler can run each transaction in a different session, which lacks the statements prepared
// earlier. It also rejects or ignores most session settings: https://www.pgbouncer.org/features.html
type postgresFallbacks struct {
	withoutPrepared, withoutLimits, withoutSearchPath bool

	withoutUserTimeout bool // the server predates tcp_user_timeout, which is new in PostgreSQL 12
}

func (o *postgresOptions) initialFallbacks() postgresFallbacks {
	return postgresFallbacks{withoutPrepared: o.isPooler, withoutLimits: o.isPooler}
}

// refusesSetting reports whether a connection failed because a startup parameter was rejected by PostgreSQL (42704,
// 22023), RDS Proxy (0A000) or PgBouncer (08P01). PgBouncer uses its code for other errors too, so the message decides.
func refusesSetting(err error) bool {
	code := sqlerr.Code(err)
	return slices.Contains([]string{"42704", "22023", "0A000"}, code) || code == "08P01" && strings.Contains(err.Error(), "startup parameter")
}

// postgresConfig returns the settings of connections. What the URL lacks comes from libpq's environment variables.
func (d Database) postgresConfig(fallbacks postgresFallbacks) (*pgx.ConnConfig, error) {
	o := &d.server.postgres
	cfg, err := o.parse()
	if err != nil && o.forDriver.get("sslcert") != "" && o.forDriver.get("sslkey") == "" {
		return nil, fmt.Errorf("database %s: %s; sslcert sets the client certificate; for a CA certificate, use sslrootcert", d, causeOf(err))
	}

	if err != nil && strings.Contains(err.Error(), "failed to parse private key") {
		return nil, fmt.Errorf("database %s: %s; the driver can't read an ENCRYPTED PRIVATE KEY: decrypt it with openssl pkey", d, causeOf(err))
	}

	if err != nil {
		return nil, fmt.Errorf("database %s: the driver rejected the URL: %s", d, causeOf(err))
	}

	cfg.Password = cmp.Or(d.password, cfg.Password)
	if len(d.server.addresses) > 1 {
		cfg.ConnectTimeout = cmp.Or(cfg.ConnectTimeout, hostTimeout)
	}

	cfg.RuntimeParams["application_name"] = cmp.Or(o.forDriver.get("application_name"), "lockkeeper")
	cfg.RuntimeParams["client_encoding"] = "UTF8" // poolers accept this one
	// Without this, a replica would refuse only the first write.
	cfg.ValidateConnect = pgconn.ValidateConnectTargetSessionAttrsReadWrite
	// A service file could select the simple protocol, which puts values into the text of a statement.
	if fallbacks.withoutPrepared || cfg.DefaultQueryExecMode == pgx.QueryExecModeSimpleProtocol {
		cfg.DefaultQueryExecMode = pgx.QueryExecModeExec
	}

	if !fallbacks.withoutLimits {
		maps.Copy(cfg.RuntimeParams, postgresParams(d.limits))
		maps.Copy(cfg.RuntimeParams, o.limits)
	}

	if fallbacks.withoutUserTimeout {
		delete(cfg.RuntimeParams, "tcp_user_timeout")
	}

	if o.searchPath != "" && !fallbacks.withoutSearchPath {
		cfg.RuntimeParams["search_path"] = o.searchPath
	}

	return cfg, nil
}

// parse lets pgx read the URL and its files, and adds what pgx would leave undone.
func (o *postgresOptions) parse() (*pgx.ConnConfig, error) {
	cfg, err := pgx.ParseConfig(o.head + o.forDriver.query())
	if err != nil {
		return nil, err
	}

	checksNothing := cfg.TLSConfig != nil && cfg.TLSConfig.InsecureSkipVerify && cfg.TLSConfig.VerifyPeerCertificate == nil
	if checksNothing && o.forDriver.get("sslrootcert") != "" { // with sslmode=prefer, pgx does not use the file
		if cfg, err = pgx.ParseConfig(o.head + o.forDriver.with(option{"sslmode", "verify-ca"}).query()); err != nil {
			return nil, err
		}
	}

	if o.needsTLS13 {
		for _, config := range tlsConfigs(cfg) {
			config.MinVersion = tls.VersionTLS13
		}
	}

	return cfg, nil
}

// tlsConfigs returns the TLS settings of each connection attempt that uses TLS.
func tlsConfigs(cfg *pgx.ConnConfig) []*tls.Config {
	configs := []*tls.Config{cfg.TLSConfig}
	for _, fallback := range cfg.Fallbacks {
		configs = append(configs, fallback.TLSConfig)
	}

	return slices.DeleteFunc(configs, func(config *tls.Config) bool { return config == nil })
}

func (d Database) preparePostgres(fallbacks postgresFallbacks) (*sql.DB, error) {
	cfg, err := d.postgresConfig(fallbacks)
	if err != nil {
		return nil, err
	}

	setPassword := func(_ context.Context, next *pgx.ConnConfig) error {
		if d.passwordSource != nil {
			next.Password = d.passwordSource.Password()
		}

		return nil
	}
	checkSession := func(ctx context.Context, conn *pgx.Conn) error {
		if err := d.server.postgres.checkSession(ctx, conn); err != nil {
			return errors.Join(err, conn.Close(ctx))
		}

		return nil
	}
	options := []stdlib.OptionOpenDB{
		stdlib.OptionBeforeConnect(setPassword),
		stdlib.OptionAfterConnect(checkSession),
		replaceAfterReadOnly(cfg),
	}
	connector := driverErrorConnector{stdlib.GetConnector(*cfg, options...)}
	return limitPool(sql.OpenDB(connector), time.Minute), nil
}

// openPostgres connects. If a startup parameter is rejected, as by a pooler, it retries without session timeouts and
// prepared statements, and then without search_path. It also reconnects without prepared statements if it detects a
// pooler that accepted the parameters, and without tcp_user_timeout if the server doesn't recognize that setting.
func (d Database) openPostgres(ctx context.Context) (*sql.DB, error) {
	o := &d.server.postgres
	for fallbacks := o.initialFallbacks(); ; {
		db, err := d.preparePostgres(fallbacks)
		if err != nil {
			return nil, err
		}

		isPooled, err := isBehindPooler(ctx, db)
		lacksUserTimeout := sqlerr.Code(err) == "42704" && strings.Contains(err.Error(), "tcp_user_timeout")
		switch {
		case lacksUserTimeout && !fallbacks.withoutUserTimeout:
			fallbacks.withoutUserTimeout = true
		case refusesSetting(err) && !fallbacks.withoutLimits:
			fallbacks.withoutPrepared, fallbacks.withoutLimits = true, true
		case refusesSetting(err) && !fallbacks.withoutSearchPath && o.searchPath != "":
			fallbacks.withoutSearchPath = true
		case errors.As(err, new(sessionError)):
			return nil, errors.Join(fmt.Errorf("database %s: %w", d, err), db.Close())
		case err != nil:
			return nil, errors.Join(d.explain(err), db.Close())
		case isPooled && !fallbacks.withoutPrepared:
			fallbacks.withoutPrepared = true
		default:
			return db, nil
		}

		_ = db.Close() // it has written nothing
	}
}

// isBehindPooler connects, and reports whether the ID from the login is not that of the server's process: a pooler
// makes one up.
func isBehindPooler(ctx context.Context, db *sql.DB) (isPooled bool, err error) {
	conn, err := db.Conn(ctx)
	if err != nil {
		return false, err
	}
	defer conn.Close()

	var process uint32
	err = conn.QueryRowContext(ctx, "SELECT pg_backend_pid()", pgx.QueryExecModeExec).Scan(&process)
	if err != nil && sqlerr.Code(err) != "42501" { // a server that hides the function counts as a pooler
		return false, err
	}

	err = conn.Raw(func(driverConn any) error {
		isPooled = process != driverConn.(*stdlib.Conn).Conn().PgConn().PID()
		return nil
	})
	return isPooled, err
}

// A sessionError says that a session is not as the URL demands.
type sessionError string

func (e sessionError) Error() string { return string(e) }

func droppedSetting(name string) error {
	return sessionError("a connection pooler dropped the URL setting " + name + ": set it with ALTER ROLE on a dedicated role for the flush job")
}

// compareSetting checks whether the session default of setting $1 is $2. It ignores the current value, which another
// client of a pooler may have set: set_config with NULL restores the default, such as a startup parameter or a role's
// setting. The server normalizes both values, and reverts both changes when the statement's transaction ends. The query
// fails for a setting that can't be changed after connecting.
const compareSetting = "SELECT coalesce(set_config($1, NULL, true), '') = set_config($1, $2, true)"

// checkSession checks that the settings of the URL have arrived. Each new connection is checked, because a pooler can
// appear at an address at any time.
func (o *postgresOptions) checkSession(ctx context.Context, conn *pgx.Conn) error {
	for _, setting := range o.settings {
		var isSame bool
		if conn.QueryRow(ctx, compareSetting, pgx.QueryExecModeExec, setting.name, setting.value).Scan(&isSame) == nil && !isSame {
			return droppedSetting(setting.name)
		}
	}

	if o.searchPath == "" {
		return nil
	}

	var path, schema string
	err := conn.QueryRow(ctx, "SELECT set_config('search_path', NULL, true), coalesce(current_schema(), '')", pgx.QueryExecModeExec).Scan(&path, &schema)
	plain := strings.NewReplacer(" ", "", `"`, "").Replace
	switch {
	case err != nil:
		return err
	case !slices.Contains([]string{plain(path), plain(schema)}, plain(o.searchPath)):
		return droppedSetting("search_path")
	case schema == "":
		return sessionError("schema " + o.searchPath + " does not exist or is not accessible: correct the URL, or create the schema and grant USAGE")
	}

	return nil
}
