package flush_test

import (
	"cmp"
	"context"
	"database/sql"
	"fmt"
	"io"
	"log/slog"
	"net/url"
	"strings"
	"testing"

	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/flush/internal/flushtest"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
	"github.com/lockkeeper/lockkeeper/sqlfence"
)

// dataSource returns the arguments of sql.Open for env's database server, with the given driver options.
func dataSource(env *flushtest.Env, options string) (driverName, source string) {
	if env.Database.Kind == sqlfence.Postgres {
		return "pgx", strings.TrimSuffix(env.Database.URL+"&"+options, "&")
	}
	u, err := url.Parse(env.Database.URL)
	env.RequireNoError(err)
	return "mysql", fmt.Sprintf("%s@tcp(%s)%s?%s", u.User, u.Host, u.Path, options)
}

func openPool(env *flushtest.Env, options string) *sql.DB {
	pool, err := sql.Open(dataSource(env, options))
	env.RequireNoError(err)
	env.T.Cleanup(func() { _ = pool.Close() })
	return pool
}

const (
	localTimeOptions = "parseTime=true&loc=Asia%2FShanghai"
	utcOptions       = "parseTime=true&time_zone=%27%2B00%3A00%27"
)

// With parseTime, the driver returns a DATETIME as a time in loc: https://github.com/go-sql-driver/mysql#loc
func TestTimestampKeysIgnoreDriverZone(t *testing.T) {
	t.Parallel()
	slots := flush.Mapping{
		Keys: "slots", Source: flush.Sets, Missing: flush.Delete, Table: "slots",
		Key: []flush.Column{{Name: "at", Field: "member", Type: flush.Timestamp, StoredIn: "Asia/Shanghai"}},
	}
	flushtest.ForDatabases(t, []string{"MariaDB", "MySQL"}, func(t *testing.T, env *flushtest.Env) {
		const selectHours = "SELECT hour(at) FROM slots ORDER BY at"
		env.Exec("CREATE TABLE slots (at DATETIME PRIMARY KEY)")
		env.Do("SADD", "slots", "2026-03-04 09:00:00", "2026-03-04 10:00:00", "2026-03-04 11:00:00")
		env.StartWorker("a", env.NewSink(openPool(env, localTimeOptions)), nil)
		env.WaitForRows(selectHours, "9;10;11")

		env.Do("SREM", "slots", "2026-03-04 10:00:00")

		env.WaitForRows(selectHours, "9;11")
	}, slots)
}

// The server converts a TIMESTAMP from the session's time zone: https://dev.mysql.com/doc/refman/8.4/en/datetime.html
func TestDeleteMatchesTimestampKeyInLocalSession(t *testing.T) {
	t.Parallel()
	slots := flush.Mapping{
		Keys: "slots", Source: flush.Sets, Missing: flush.Delete, Table: "slots",
		Key: []flush.Column{{Name: "at", Field: "member", Type: flush.Timestamp}},
	}
	flushtest.ForDatabases(t, []string{"MariaDB", "MySQL"}, func(t *testing.T, env *flushtest.Env) {
		const selectHours = "SELECT unix_timestamp(at) DIV 3600 % 24 FROM slots ORDER BY at"
		env.Exec("CREATE TABLE slots (at TIMESTAMP PRIMARY KEY)")
		// The first member is earlier than the second by the session's offset.
		env.Do("SADD", "slots", "2026-03-04T02:00:00Z", "2026-03-04T10:00:00Z", "2026-03-04T11:00:00Z")
		env.StartWorker("a", env.NewSink(openPool(env, "time_zone=%27%2B08%3A00%27")), nil)
		env.WaitForRows(selectHours, "2;10;11")

		env.Do("SREM", "slots", "2026-03-04T10:00:00Z")

		env.WaitForRows(selectHours, "2;11")
	}, slots)
}

// In this mode, the literal ” is NULL: https://mariadb.com/kb/en/sql-mode/#empty_string_is_null
func TestEmptyStringModeIsReported(t *testing.T) {
	t.Parallel()
	flushtest.ForDatabases(t, []string{"MariaDB"}, func(t *testing.T, env *flushtest.Env) {
		sink := env.NewSink(openPool(env, "sql_mode=%27EMPTY_STRING_IS_NULL%27"))
		ctx, cancel := context.WithTimeout(t.Context(), flushtest.Timeout)
		defer cancel()

		_, err := sink.Identity(ctx)

		require.NoError(t, err)
		assert.ErrorContains(t, sink.CheckTables(ctx), "EMPTY_STRING_IS_NULL")
	})
}

func TestWarningsAboutThePool(t *testing.T) {
	t.Parallel()
	counter := flushtest.OneColumnMapping("t", flush.Int64, "n", flush.Int64)
	text := flushtest.OneColumnMapping("t", flush.Int64, "name", flush.Text)
	wallClock := flushtest.OneColumnMapping("t", flush.Int64, "wall", flush.Timestamp)
	storedInUTC := flushtest.OneColumnMapping("t", flush.Int64, "wall", flush.Timestamp)
	storedInUTC.Columns[0].StoredIn = "UTC"
	statement := flush.Mapping{
		Name: "seen", Keys: "seen", Each: &flush.Each{Name: "{id}"}, Take: true,
		Values: flushtest.Columns("id int64", "at timestamp value"),
		NoRow:  flush.NoRowDrop,
		SQL:    []string{"UPDATE t SET wall = :at WHERE id = :id"},
	}
	const localSession = "time_zone=%27%2B08%3A00%27"

	for _, c := range []struct {
		name     string
		database string
		dialect  sqlfence.Dialect // the database's own if 0
		options  string
		mapping  flush.Mapping
		want     string // "" for no warning
	}{
		{name: "utf8 with text", database: "MariaDB", options: "charset=utf8", mapping: text, want: "charset=utf8mb4"},
		{name: "utf8 on MySQL", database: "MySQL", options: "charset=utf8", mapping: text, want: "charset=utf8mb4"},
		{name: "utf8 without text", database: "MariaDB", options: "charset=utf8", mapping: counter},
		{name: "default character set", database: "MariaDB", mapping: text},
		{name: "MySQL dialect", database: "MariaDB", dialect: sqlfence.MySQL, mapping: counter, want: "use sqlfence.MariaDB"},
		{name: "MySQL dialect on MySQL", database: "MySQL", mapping: counter},
		{
			name: "driver in local time", database: "MariaDB", options: localTimeOptions, mapping: wallClock,
			want: `column "wall" of table "t" receives times in UTC, but the driver reads them as local times`,
		},
		{
			name: "driver in local time with sql", database: "MariaDB", options: localTimeOptions, mapping: statement,
			want: "statement 1 receives :at in UTC",
		},
		{name: "driver in UTC", database: "MariaDB", options: "parseTime=true&" + localSession, mapping: wallClock},
		{name: "everything in UTC", database: "MariaDB", options: utcOptions, mapping: wallClock},
		{name: "StoredIn", database: "MariaDB", options: localTimeOptions, mapping: storedInUTC},
	} {
		t.Run(c.name, func(t *testing.T) {
			flushtest.ForDatabases(t, []string{c.database}, func(t *testing.T, env *flushtest.Env) {
				env.Exec("CREATE TABLE t (id BIGINT PRIMARY KEY, n BIGINT, name TEXT, other TEXT, wall DATETIME)")
				sink, err := flush.NewSQL(openPool(env, c.options), cmp.Or(c.dialect, env.Database.Kind), env.Config.Mappings)
				require.NoError(t, err)

				warnings := logServerWarnings(env, sink)

				if c.want == "" {
					assert.Len(t, warnings, 0)
					return
				}
				require.Len(t, warnings, 1)
				assert.Contains(t, warnings[0], c.want)
			}, c.mapping)
		})
	}
}

func TestWarningAboutEviction(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name, policy, maxmemory string
		wantWarnings            int
	}{
		{name: "any key", policy: "allkeys-lru", maxmemory: "1gb", wantWarnings: 1},
		{name: "no memory limit", policy: "allkeys-lru", maxmemory: "0"},
		{name: "only keys with a TTL", policy: "volatile-lru", maxmemory: "1gb"},
		{name: "no eviction", policy: "noeviction", maxmemory: "1gb"},
	} {
		t.Run(c.name, func(t *testing.T) {
			env := flushtest.NewEnv(t, flushtest.StartRedis(t))
			env.Do("CONFIG", "SET", "maxmemory-policy", c.policy)
			env.Do("CONFIG", "SET", "maxmemory", c.maxmemory)

			assert.Len(t, logServerWarnings(env, env.Sink), c.wantWarnings)
		})
	}
}

func TestActiveWorkerLogsServerWarnings(t *testing.T) {
	t.Parallel()
	env := flushtest.NewEnv(t, flushtest.StartRedis(t))
	env.Do("CONFIG", "SET", "maxmemory-policy", "allkeys-lru")
	env.Do("CONFIG", "SET", "maxmemory", "1gb")
	env.SetMarked("player:1", "name", "Ann")

	env.StartWorker("a", env.Sink, nil).WaitForLog("use a separate server with maxmemory-policy noeviction")

	env.WaitForRows("SELECT name FROM player", "Ann")
}

// logServerWarnings returns the messages that an engine logs about its servers in two epochs.
func logServerWarnings(env *flushtest.Env, sink flush.Sink) (messages []string) {
	collectMessage := func(_ []string, attr slog.Attr) slog.Attr {
		if attr.Key == slog.MessageKey {
			messages = append(messages, attr.Value.String())
		}
		return attr
	}
	cfg := env.Config
	cfg.Logger = slog.New(slog.NewTextHandler(io.Discard, &slog.HandlerOptions{ReplaceAttr: collectMessage}))
	engine, err := flush.New(env.Conn, sink, cfg)
	env.RequireNoError(err)

	engine.WarnOfServers(env.T.Context())
	engine.WarnOfServers(env.T.Context())
	return messages
}
