package flushfile

import (
	"reflect"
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
