package flushfile

import (
	"reflect"
	"testing"

	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/cli"
)

// A password from a variable may end with a line break, as one from a secret store often does.
func TestPasswordFromTheEnvironment(t *testing.T) {
	parse := func(password string) *Definition {
		a := &cli.App{Env: map[string]string{cli.EnvDatabase: "postgres://u@h/d", cli.EnvDatabasePassword: password}}
		j, err := Parse(a, "x", []byte("job: j\nmappings: [{keys: \"k:{id}\", table: t, key: {id: int64}, columns: {v: text}}]"))
		if err != nil {
			t.Fatal(err)
		}
		return j
	}
	want := parse("secret").Target
	if got := parse("secret\r\n").Target; !reflect.DeepEqual(got, want) || reflect.DeepEqual(got, parse("other").Target) {
		t.Errorf("%+v, want %+v", got, want)
	}
}
