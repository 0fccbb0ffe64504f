package flushfile

import (
	"log/slog"
	"reflect"
	"strings"
	"testing"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/cli"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

// A password from a variable may end with a line break, as one from a secret store often does.
func TestPasswordFromEnvironmentIsTrimmed(t *testing.T) {
	const file = "job: j\nmappings: [{keys: \"k:{id}\", table: t, key: {id: int64}, columns: {v: text}}]"
	parse := func(password string) *Definition {
		app := &cli.App{Env: map[string]string{cli.EnvDatabase: "postgres://u@h/d", cli.EnvDatabasePassword: password}}
		job, err := Parse(app, "x", []byte(file))
		require.NoError(t, err)
		return job
	}

	got := parse("secret\r\n").Target

	if want := parse("secret").Target; !reflect.DeepEqual(got, want) {
		t.Errorf("got %+v, want %+v", got, want)
	}
	assert.False(t, reflect.DeepEqual(got, parse("other").Target), "the target must include the password")
}

func TestCommandKeepsDatabaseFromEnvironment(t *testing.T) {
	const file = `{job: j, database: "sqlite:a.db", mappings: [{keys: "k:{id}", table: t, key: {id: int64}, ` +
		`columns: {v: text}}]}`
	const required = "LOCKKEEPER_DATABASE=${LOCKKEEPER_DATABASE:?} "
	for _, tt := range []struct{ url, assignment string }{
		{"", ""},
		{"sqlite:a.db", ""},
		{"sqlite:b c.db", "LOCKKEEPER_DATABASE='sqlite:b c.db' "},
		{"postgres://u@h:1/d?sslmode=require", "LOCKKEEPER_DATABASE='postgres://u@h:1/d?sslmode=require' "},
		{"postgres://u:secret@h/d", required},
		{"postgres://u@h/d?password=secret", required},
		{"postgres://u@h/d?sslpassword=secret", required},
	} {
		t.Run(tt.url, func(t *testing.T) {
			app := &cli.App{Prefix: lockkeeper.DefaultPrefix, Env: map[string]string{cli.EnvDatabase: tt.url}}

			job, err := Parse(app, "f", []byte(file))

			require.NoError(t, err)
			assert.Equal(t, job.Command("load"), tt.assignment+"lockkeeper flush load -f f")
		})
	}
}

func TestParseWarnsOfMisspelledDatabaseVariable(t *testing.T) {
	const fileURL, otherURL = "postgres://app@127.0.0.1:1/trial", "postgres://app:s3cret@127.0.0.1:1/shop"
	const file = `{job: j, database: "` + fileURL + `", mappings: [{keys: "k:{id}", table: t, key: {id: int64}, ` +
		`columns: {v: text}}]}`
	for _, tt := range []struct {
		name, variable, value string
		realValue             string
		wantWarning           bool
	}{
		{name: "URL suffix", variable: "LOCKKEEPER_DATABASE_URL", value: otherURL, wantWarning: true},
		{name: "abbreviation", variable: "LOCKKEEPER_DB", value: "sqlite:shop.db", wantWarning: true},
		{name: "typo", variable: "LOCKKEEPER_DATBASE", value: otherURL, wantWarning: true},
		{name: "real setting is set", variable: "LOCKKEEPER_DATABASE_URL", value: otherURL, realValue: fileURL},
		{name: "same URL as the file", variable: "LOCKKEEPER_DATABASE_URL", value: fileURL},
		{name: "part of a URL", variable: "LOCKKEEPER_DB_HOST", value: "127.0.0.1"},
		{name: "Kubernetes service port", variable: "LOCKKEEPER_DB_PORT", value: "tcp://127.0.0.2:5432"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			var log strings.Builder
			app := &cli.App{
				Env: map[string]string{tt.variable: tt.value, cli.EnvDatabase: tt.realValue},
				Log: slog.New(slog.NewTextHandler(&log, nil)),
			}

			_, err := Parse(app, "f", []byte(file))

			require.NoError(t, err)
			assert.Equal(t, strings.Contains(log.String(), "variable="+tt.variable), tt.wantWarning, log.String())
			assert.NotContains(t, log.String(), "s3cret")
		})
	}
}
