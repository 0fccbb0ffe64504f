package store_test

import (
	"fmt"
	"net"
	"net/url"
	"strings"
	"testing"

	"github.com/lockkeeper/lockkeeper/internal/store"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
	"github.com/lockkeeper/lockkeeper/internal/test/sqltest"
	"github.com/lockkeeper/lockkeeper/internal/test/storetest"
)

// TestParsePasted: each form leads to its address, and URLWithoutPassword means the same. The forms of libpq are from
// https://www.postgresql.org/docs/current/libpq-connect.html#LIBPQ-CONNSTRING.
func TestParsePasted(t *testing.T) {
	t.Setenv("PGPORT", "7777")
	for text, address := range map[string]string{
		"postgres://u:secret@h/db":     "h:5432/db", // as in the releases, whatever PGPORT is
		"postgres://u:secret@h/a b#":   "h:5432/a b",
		"postgres://u:se?c#ret@h:1/db": "h:1/db",
		" 'postgresql://u:secret@h/db?sslmode=require&channel_binding=require'\n":         "h:5432/db",
		"postgresql://u@h/db?sslmode=verify-full&sslrootcert=/not/on/this/machine":        "h:5432/db",
		"postgresql://u@h:1,[::1]:2/db?target_session_attrs=read-write&connect_timeout=3": "h:1,[::1]:2/db",
		"postgresql://u:secret@/db?host=/cloudsql/project:region:name":                    "/cloudsql/project:region:name:7777/db",
		"postgresql://u@%2Frun%2Fpostgresql:5433/db":                                      "/run/postgresql:5433/db",
		"postgresql://u@h:1": "h:1/u",
		"postgresql://h:1/db?user=me@corp&password=secret&sslpassword=secret":                                      "h:1/db",
		`host=h port = 1 user=u password='sec ret\'' dbname=app.db sslmode=require`:                                "h:1/app.db",
		"postgresql+psycopg2://u:secret@h:6543/db?pgbouncer=true&connection_limit=1&schema=Shop":                   "h:6543/db",
		"jdbc:postgresql://h:1/db?user=u&password=secret&ssl=true&currentSchema=a,b":                               "h:1/db",
		"postgres://u@h/db?options=endpoint%3Dep-1%20-c%20statement_timeout%3D30s&keepalives=1&gssencmode=disable": "h:5432/db",
		"mysql://u:secret@h:1/db?ssl-mode=REQUIRED":                                                                "h:1/db",
		"mysql+pymysql://u:secret@h/db?charset=utf8mb4&ssl_ca=/no/ca.pem&connect_timeout=10":                       "h:3306/db",
		"mysql2://u:secret@localhost/db?socket=/tmp/mysql.sock&encoding=utf8mb4&pool=5&reconnect=true":             "/tmp/mysql.sock/db",
		"mysql://u@/db?unix_socket=/cloudsql/a:b:c":                                                                "/cloudsql/a:b:c/db",
		`mysql://u:secret@h/db?ssl={"rejectUnauthorized":true}`:                                                    "h:3306/db",
		"mysql://u:secret@tcp(h:1)/db?parseTime=true&loc=UTC&timeout=5s&readTimeout=1m":                            "h:1/db",
	} {
		d, err := store.Parse(text)
		if err != nil || d.Address() != address || d.HasPassword() != strings.Contains(text, "ret") {
			t.Errorf("Parse(%q) has the address %q, %v; want %q", text, d.Address(), err, address)
			continue
		}
		again, err := store.Parse(d.URLWithoutPassword())
		require.NoError(t, err, text)
		assert.Equal(t, again.Address(), address, text)
		assert.Equal(t, again.URLWithoutPassword(), d.URLWithoutPassword(), text)
		assert.NotContains(t, d.URLWithoutPassword(), "ret", text)
	}
}

func TestRefusedOptions(t *testing.T) {
	const postgres, mysql = "postgres://u:secret@h/db?", "mysql://u:secret@h/db?"
	for text, want := range map[string]string{
		postgres + "sslmod=require":                                `"sslmod" is unknown`,
		postgres + "sslcrl=revoked.pem":                            `"sslcrl" is unknown or unsupported`,
		postgres + "requirepeer=postgres":                          `"requirepeer"`,
		postgres + "schema=a&options=-c%20search_path%3Db":         "conflicts with the schemas",
		postgres + "gssencmode=require":                            "GSSAPI",
		postgres + "channel_binding=secret":                        `"channel_binding" has an invalid value`,
		postgres + "sslmode=require&sslmode=disable":               "set twice",
		postgres + "target_session_attrs=standby":                  "must allow the primary",
		postgres + "statement_timeout=0":                           "would override a limit",
		postgres + "options=-c%20lock_timeout%3D1h":                `"lock_timeout" would override a limit`,
		postgres + "options=--client-encoding%3DLATIN1":            "must be UTF-8",
		postgres + "options=-c+default_transaction_read_only%3Don": "from writing",
		postgres + "default_query_exec_mode=simple_protocol":       "into SQL statements",
		"postgres://u:1/a?secret=x@h/db":                           "may be part of the password",
		"postgres://h/db?user=u&password=a&secret":                 "may be part of the password",
		"host=h;port=1;password=secret":                            "misplaced password or URL",
		"host=h dbname= password=secret":                           "misplaced password or URL",
		"dbname=postgres://u:secret@h/db host=h":                   "misplaced password or URL",
		"mysql://u@h/db&password=secret":                           "misplaced password or URL",
		"host=h password=sec ret dbname=db":                        "single quotes",
		"host=h password='secret":                                  "single quotes",
		"host=h password=secret db=x":                              `"db" is unknown`,
		"service=nowhere password=secret":                          "invalid service definition",
		mysql + "ssl-mod=REQUIRED":                                 `"ssl-mod" is unknown`,
		mysql + "ssl-mode=secret":                                  "must be one of DISABLED",
		mysql + "ssl-mode=DISABLED&ssl-ca=ca.pem":                  "disables TLS",
		mysql + "ssl-cert=client.pem":                              "together with ssl-key",
		mysql + "ssl-crl=revoked.pem":                              `"ssl-crl"`,
		mysql + "charset=latin1":                                   "must be UTF-8",
		mysql + "sql_mode=ANSI":                                    "would override a setting",
		mysql + "loc=Local":                                        "must be UTC",
		mysql + "timeout=soon":                                     "a duration such as 10s",
	} {
		_, err := store.Parse(text)
		require.ErrorIs(t, err, store.ErrURL, text)
		assert.Contains(t, err.Error(), want, text)
		assert.NotContains(t, err.Error(), "secret", text)
	}
}

func TestIgnoredVariablesAreNamed(t *testing.T) {
	t.Setenv("PGGSSENCMODE", "disable")
	t.Setenv("PGSSLCRL", "revoked.pem")
	d, err := store.Parse("postgres://u@h/db")
	got := d.IgnoredVariables()
	require.NoError(t, err, got)
	assert.Equal(t, fmt.Sprint(got), "[PGSSLCRL]", got)
}

// wantAnswer opens a URL, and compares the result of a query, or else the error, with a text.
func wantAnswer(t *testing.T, text, query, want string) {
	t.Helper()
	db, _, err := store.Open(t.Context(), text)
	if err != nil {
		assert.Contains(t, err.Error(), want, text)
		assert.GreaterOrEqual(t, len(want), 12, text)
		return
	}
	defer db.Close()
	for range 3 { // a statement that is prepared fails the second time behind a pooler
		assert.Equal(t, storetest.QueryValue[string](t, db, query), want, text)
	}
}

func TestPostgresOptionsTakeEffect(t *testing.T) {
	server := sqltest.Start(t, sqltest.Postgres, sqltest.TLS(), sqltest.Socket())
	base, _, _ := strings.Cut(server.NewDatabase(t), "?")
	name := base[strings.LastIndexByte(base, '/')+1:]
	if err := server.Exec(t.Context(), name, `CREATE ROLE guarded LOGIN PASSWORD 'p w'; CREATE SCHEMA "Shop"`); err != nil {
		t.Fatal(err)
	}
	silent, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	defer silent.Close()
	otherAuthority := sqltest.Start(t, sqltest.MariaDB, sqltest.TLS()).CertFile()
	const tls = "SELECT coalesce(version, 'none') FROM pg_stat_ssl WHERE pid = pg_backend_pid()"
	guarded := strings.Replace(base, "lockkeeper@", "guarded:p%20w@", 1)
	for _, tt := range []struct{ text, query, want string }{
		{base + "?schema=Shop", "SELECT current_schema()", "Shop"},
		{base + "?options=-c%20work_mem%3D5120kB%20-c%20lock_timeout%3D2s", "SELECT current_setting('work_mem') || current_setting('lock_timeout')", "5MB2s"},
		{base + "?options=-c%20work_men%3D5MB", "", "the server rejected a session setting"},
		{base + "?schema=shop", "", `schema "shop" does not exist`},
		{base + "?sslcert=" + server.CertFile(), "", "for a CA certificate, use sslrootcert"},
		{base + "?options=-c%20application_name%3Dmine%20-c%20role%3Dguarded", "SELECT current_setting('application_name') || current_user", "mineguarded"},
		{base + "?search_path=%22Shop%22,public", "SELECT current_schema()", "Shop"},
		{base + "?application_name=mine", "SHOW application_name", "mine"},
		{base + "?sslmode=verify-full&ssl_min_protocol_version=TLSv1.3&sslrootcert=" + server.CertFile(), tls, "TLSv1.3"},
		{base + "?sslrootcert=" + otherAuthority, tls, "specify its CA certificate with sslrootcert=FILE (see docs/"},
		{"jdbc:" + base + "?ssl=true", tls, "the server's certificate is not trusted"},
		{base + "?sslmode=disable&ssl=true", tls, "TLSv1.3"},
		{base + "?sslmode=verify-full&sslrootcert=/no/ca.pem", tls, "/no/ca.pem: no such file"},
		{guarded + "?sslmode=require&channel_binding=require", tls, "TLSv1.3"},
		{base + "?sslmode=require&channel_binding=require", tls, "requires TLS and SCRAM authentication"},
		{fmt.Sprintf("host=127.0.0.1 port=%d dbname=%s user=guarded password='p w'", server.Port(), name), "SELECT current_user", "guarded"},
		{fmt.Sprintf("postgres://lockkeeper@%s:%d/%s", url.PathEscape(server.SocketFolder()), server.Port(), name), tls, "none"},
		{"postgres://lockkeeper@/db?host=" + t.TempDir(), "", "no such socket"},
		{fmt.Sprintf("postgres://lockkeeper@%s,%s/%s", silent.Addr(), server.Addr(), name), "SELECT current_database()", name},
	} {
		wantAnswer(t, tt.text, tt.query, tt.want)
	}
}

func TestMySQLOptionsTakeEffect(t *testing.T) {
	server := sqltest.Start(t, sqltest.MariaDB, sqltest.TLS())
	base := server.NewDatabase(t)
	err := server.Exec(t.Context(), "", "GRANT ALL ON *.* TO lockkeeper@localhost IDENTIFIED BY 'lockkeeper'")
	require.NoError(t, err)
	otherAuthority := sqltest.Start(t, sqltest.Postgres, sqltest.TLS()).CertFile()
	const tls = "SELECT IF(variable_value = '', 'plain', 'TLS') FROM information_schema.session_status WHERE variable_name = 'SSL_CIPHER'"
	const untrusted = "specify its CA certificate with ssl-ca=FILE (see docs/"
	for options, want := range map[string]string{
		"ssl-mode=DISABLED": "plain", "ssl-mode=PREFERRED": "TLS", "ssl-mode=REQUIRED": "TLS", "useSSL=true": "TLS",
		"ssl-mode=VERIFY_CA": untrusted, "sslaccept=strict": untrusted, "ssl-mode=REQUIRED&ssl-ca=" + otherAuthority: untrusted,
		"ssl-ca=" + server.CertFile(): "TLS", "ssl-mode=VERIFY_IDENTITY&ssl-ca=" + server.CertFile(): "TLS",
		"ssl-ca=/no/ca.pem": "/no/ca.pem: no such file", "socket=" + server.SocketFolder() + "/socket": "plain",
	} {
		wantAnswer(t, base+"?"+options, tls, want)
	}
	wantAnswer(t, base+"?charset=utf8", "SELECT @@character_set_client", "utf8mb4")
	wantAnswer(t, base+"?socket=/no/socket", "", "no such socket")
}

// TestPoolerIsNoticed: a URL works behind a pooler that refuses the settings of a session, and behind one that ignores
// them. Neither may lead the flush into another schema, or drop what a row policy needs.
func TestPoolerIsNoticed(t *testing.T) {
	server := sqltest.Shared(t, sqltest.Postgres)
	direct := server.NewDatabase(t)
	for _, settings := range [][]string{nil, {sqltest.IgnoresSettings}} {
		pooled := strings.Replace(direct, server.Addr(), sqltest.StartPooler(t, server, settings...), 1)
		for _, options := range []string{"", "&pgbouncer=true", "&schema=public"} {
			wantAnswer(t, pooled+options, "SELECT current_schema()", "public")
		}
		wantAnswer(t, pooled+"&schema=shop", "", "dropped the URL setting search_path")
		want := "the server rejected a session setting"
		if settings != nil {
			want = "dropped the URL setting app.tenant"
		}
		wantAnswer(t, pooled+"&options=-c%20app.tenant%3D42", "", want)
	}
}

// What another client has left in a session of a pooler is no setting of ours, and a dropped PGOPTIONS is named.
func TestSettingsThatAPoolerDrops(t *testing.T) {
	server := sqltest.Shared(t, sqltest.Postgres)
	pooler := sqltest.StartPooler(t, server, sqltest.IgnoresSettings, "server_reset_query_always = 0", "default_pool_size = 1")
	pooled := strings.Replace(server.NewDatabase(t), server.Addr(), pooler, 1)
	wantAnswer(t, pooled, "SELECT set_config('app.tenant', '42', false)", "42")
	wantAnswer(t, pooled+"&options=-c%20app.tenant%3D42", "", "dropped the URL setting app.tenant")

	t.Setenv("PGOPTIONS", "-c app.tenant=42 -c work_mem=4MB")
	d, err := store.Parse(pooled)
	require.NoError(t, err)
	db, _, err := d.Open(t.Context())
	require.NoError(t, err)
	defer db.Close()
	dropped := d.ReadSettings(t.Context(), db).Dropped
	assert.Equal(t, fmt.Sprint(dropped), "[app.tenant]", dropped)
}
