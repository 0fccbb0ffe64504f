package flushcmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/cli"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/flushfile"
	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/internal/sql/sqlerr"
)

func migrateCommand(a *cli.App) *cobra.Command {
	var printOnly bool
	c := &cobra.Command{
		Use:   "migrate -f FILE",
		Short: "Create the tables that a flush job needs",
		Long: `Create Lockkeeper's own tables and the tables of mappings with create: true. Existing tables are
never altered, so the command is safe to repeat.

Every job needs lockkeeper_fence. Jobs that use take also need lockkeeper_taken and
lockkeeper_parked. After creating the tables, migrate checks each one against its mapping and
prepares any sql statements. If Redis is reachable, it warns if the job is bound to another
database.

The SQL from --print grants no privileges. After an administrator has applied it, flush check
--tables lists the GRANT statements that the worker's user still needs.`,
		Example: `  lockkeeper flush migrate -f players.yaml
  lockkeeper flush migrate -f players.yaml --print | sqlite3 players.db`,
		RunE: func(c *cobra.Command, _ []string) error {
			j, err := flushfile.Load(a, c)
			if err != nil {
				return err
			}

			if printOnly {
				return printMigration(j, a.Stdout)
			}

			return migrate(c.Context(), a, j)
		},
	}

	c.Flags().BoolVar(&printOnly, "print", false, "print the SQL instead of running it")
	return c
}

func printMigration(j *flushfile.Definition, w io.Writer) error {
	if err := j.NeedDatabase(); err != nil {
		return err
	}

	db, err := j.Target.Prepare()
	if err != nil {
		return err
	}
	defer func() { _ = db.Close() }() // it was never used

	s, err := flush.NewSQL(db, j.Target.Kind(), j.Mappings)
	if err != nil {
		return err
	}

	_, err = io.WriteString(w, s.Migration())
	return err
}

func migrate(ctx context.Context, a *cli.App, j *flushfile.Definition) error {
	isUnexpectedFile := j.Target.IsMissingFile() && !j.CreatesAllTables(ctx)
	s, err := j.Open(ctx, flushfile.ToMigrate)
	if err != nil {
		return err
	}
	defer s.Close()

	if isUnexpectedFile {
		a.Log.Warn("created a new SQLite file; if your application's file is elsewhere, delete this one and correct the path",
			"file", j.Target.AbsolutePath())
	}

	if err := createTables(ctx, a, j, s); err != nil {
		return err
	}

	isOtherDatabase := noteRefusal(ctx, a, j, s)

	ctx, cancel := context.WithTimeout(ctx, 30*time.Second)
	defer cancel()

	refused := s.SQL.Check(ctx) // CheckTables says more about a stray file
	if refused != nil && s.Class(refused) != flush.BadSchema {
		return fmt.Errorf("migrated %s, but validation failed: %w", j.Target, refused)
	}

	if err := s.CheckTables(ctx); onlyReadsClock(err) {
		a.Log.Warn("the tables are ready, but a worker will pause a mapping", "job", j.Job, "error", err)
	} else if err != nil {
		err = cmp.Or(s.CheckMappings(ctx), err) // the same problems, with all the missing grants
		return fmt.Errorf("migrated %s, but validation failed: %w", j.Target, err)
	}

	if err := errors.Join(refused, s.CheckWrites(ctx)); err != nil { // flush run may connect as a different user
		a.Log.Warn("this user can't write to the tables", "job", j.Job, "error", err)
	}

	warnOfMappings(a, j)
	warnOfLosses(ctx, a, j, s)
	if isOtherDatabase {
		return a.Printf("%s has the tables for job %s%s\n", j.Target, j.Job, butRefused)
	}

	return a.Printf("%s is ready for job %s\n", j.Target, j.Job)
}

// onlyReadsClock reports whether each mapping that CheckTables rejects has that error, which no table can fix.
func onlyReadsClock(err error) bool {
	joined, ok := err.(interface{ Unwrap() []error })
	return ok && !slices.ContainsFunc(joined.Unwrap(), func(one error) bool { return !errors.Is(one, sqlerr.ErrReadsClock) })
}
