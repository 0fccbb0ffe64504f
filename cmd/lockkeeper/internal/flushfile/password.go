package flushfile

import (
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/cli"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/textfile"
	"github.com/lockkeeper/lockkeeper/internal/store"
	"github.com/lockkeeper/lockkeeper/sqlfence"
)

// WithPassword returns a database with the password that the environment has for it. A file wins over a password in a
// variable, and that over the URL's.
func WithPassword(a *cli.App, d store.Database) (store.Database, error) {
	password, name := textfile.Password(a.Env[cli.EnvDatabasePassword]), a.Env[cli.EnvDatabasePasswordFile]
	switch {
	case d.Kind() == sqlfence.SQLite:
	case name != "":
		file, err := cli.OpenPasswordFile(cli.EnvDatabasePasswordFile, name)
		if err != nil {
			return d, err
		}

		return d.WithPasswordSource(file), nil
	case password != "":
		return d.WithPassword(password), nil
	}

	return d, nil
}
