package flushfile

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/internal/sql/sqlopen"
	"github.com/lockkeeper/lockkeeper/sqlfence"
)

// A relative path names another file in each working directory, and a job stays bound to its first database. This file
// keeps a command that starts in the wrong directory from creating an SQLite file there, or binding the job to one.

// ErrNoFile means that the job's SQLite file doesn't exist.
var ErrNoFile = errors.New("no such file")

// chooseAccess returns the access to an SQLite file that a purpose allows.
func (j *Definition) chooseAccess(ctx context.Context, purpose Purpose) (sqlopen.Access, error) {
	if j.Target.IsMissingFile() {
		return j.chooseCreation(ctx, purpose)
	}

	switch purpose {
	case ToRead:
		return sqlopen.ReadOnly, nil
	case ToCheck:
		return sqlopen.ReadOnly, j.Target.CheckWritable()
	}

	return sqlopen.ReadWrite, nil
}

// chooseCreation is chooseAccess for a missing file.
func (j *Definition) chooseCreation(ctx context.Context, purpose Purpose) (sqlopen.Access, error) {
	isOwn := j.CreatesAllTables(ctx)
	switch {
	case isOwn && (purpose == ToFlush || purpose == ToMigrate):
		return sqlopen.CreateWithWAL, nil
	case purpose == ToMigrate: // a deploy script may run before the application's first start
		return sqlopen.Create, nil
	case purpose == ToFlush:
		if err := j.Target.CheckFolder(); err != nil { // unlike a missing file, this ends the worker
			return 0, err
		}
	}

	suggestion := SuggestDatabase(j.Target)
	switch {
	case isOwn && suggestion != "":
		return 0, fmt.Errorf("database %s If not, create it with %s", suggestion, j.Command("migrate"))
	case isOwn:
		return 0, fmt.Errorf("database %s: %w; to create it, run %s", j.Target, ErrNoFile, j.Command("migrate"))
	case suggestion != "":
		return 0, fmt.Errorf("%w: %s; database %s", ErrNoFile, j.Target.AbsolutePath(), suggestion)
	}

	return 0, fmt.Errorf("database %s: %w: %s; %s", j.Target, ErrNoFile, j.Target.AbsolutePath(), checkThePath+", or let your application create the file")
}

const checkThePath = "check the path and the working directory"

// createdTables returns the set of the tables that have create: true.
func (j *Definition) createdTables() map[string]bool {
	created := make(map[string]bool)
	for i := range j.Mappings {
		if m := &j.Mappings[i]; m.Create {
			created[m.Table] = true
		}
	}

	return created
}

// CreatesAllTables reports whether a job on SQLite needs no table of an application.
func (j *Definition) CreatesAllTables(ctx context.Context) bool {
	created := j.createdTables()
	hasStatements := func(m flush.Mapping) bool { return m.SQL != nil }
	needsOtherTable := func(m flush.Mapping) bool { return !hasStatements(m) && !created[m.Table] }
	if len(created) == 0 || slices.ContainsFunc(j.Mappings, needsOtherTable) {
		return false
	}

	return !slices.ContainsFunc(j.Mappings, hasStatements) || j.hasTablesForStatements(ctx)
}

// hasTablesForStatements prepares the job's custom SQL in a database that has only the tables that the job creates.
func (j *Definition) hasTablesForStatements(ctx context.Context) bool {
	s, err := j.OpenEmpty()
	if err != nil {
		return false
	}
	defer s.Close()

	// The real database reports any other error. SQLite has no error code for a missing table.
	err = errors.Join(s.Migrate(ctx), s.CheckTables(ctx))
	return err == nil || !strings.Contains(err.Error(), "no such table")
}

// checkNotStray rejects an SQLite file that has none of the tables that the job needs to find there, unless the job has
// run there. A migration in the wrong directory leaves such a file.
func (s *Sink) checkNotStray(ctx context.Context) error {
	j := s.job
	if j.Target.Kind() != sqlfence.SQLite {
		return nil
	}

	claim, err := s.Current(ctx, j.Job)
	if err != nil || claim.Epoch > 0 {
		return err
	}

	ignored := []string{"lockkeeper_fence", "lockkeeper_taken", "lockkeeper_parked"}
	problem := "has none of the job's tables; to create them, run " + j.Command("migrate")
	if !j.CreatesAllTables(ctx) {
		ignored = slices.AppendSeq(ignored, maps.Keys(j.createdTables()))
		problem = "has no table of your application; " + checkThePath + ", or let your application create its tables"
	}

	ignoredJSON, err := json.Marshal(ignored)
	if err != nil {
		return err
	}

	const query = `SELECT EXISTS (SELECT 1 FROM sqlite_schema
		WHERE type = 'table' AND name NOT GLOB 'sqlite_*' AND name NOT IN (SELECT value FROM json_each(?)))`
	var hasOtherTables bool
	if err := s.DB.QueryRowContext(ctx, query, string(ignoredJSON)).Scan(&hasOtherTables); err != nil || hasOtherTables {
		return err
	}

	return errors.New(j.Target.AbsolutePath() + " " + problem)
}
