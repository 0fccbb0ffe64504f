package flushfile

import (
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/cli"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/textfile"
	"github.com/lockkeeper/lockkeeper/internal/sql/sqlopen"
	"github.com/lockkeeper/lockkeeper/sqlfence"
)

// WithPassword applies the database password from the environment to d. A password file overrides the password
// variable, which overrides the URL.
func WithPassword(a *cli.App, d sqlopen.Database) (sqlopen.Database, error) {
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
