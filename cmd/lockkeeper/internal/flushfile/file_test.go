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
func TestPasswordFromTheEnvironment(t *testing.T) {
	parse := func(password string) *Definition {
		a := &cli.App{Env: map[string]string{cli.EnvDatabase: "postgres://u@h/d", cli.EnvDatabasePassword: password}}
		j, err := Parse(a, "x", []byte("job: j\nmappings: [{keys: \"k:{id}\", table: t, key: {id: int64}, columns: {v: text}}]"))
		require.NoError(t, err)
		return j
	}
	want := parse("secret").Target
	if got := parse("secret\r\n").Target; !reflect.DeepEqual(got, want) || reflect.DeepEqual(got, parse("other").Target) {
		t.Errorf("%+v, want %+v", got, want)
	}
}

func TestCommandKeepsDatabaseFromEnvironment(t *testing.T) {
	const file = `{job: j, database: "sqlite:a.db", mappings: [{keys: "k:{id}", table: t, key: {id: int64}, columns: {v: text}}]}`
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
		a := &cli.App{Prefix: lockkeeper.DefaultPrefix, Env: map[string]string{cli.EnvDatabase: tt.url}}
		j, err := Parse(a, "f", []byte(file))
		require.NoError(t, err)
		want := tt.assignment + "lockkeeper flush load -f f"
		assert.Equal(t, j.Command("load"), want, tt.url)
	}
}
