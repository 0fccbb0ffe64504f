package sink

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/dialect"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
	"github.com/lockkeeper/lockkeeper/internal/backoff"
)

// Migration returns the SQL that Migrate runs.
func (s *SQL) Migration() string {
	text := s.Fence.Migration()
	if s.Routes.Takes() {
		text += strings.Join(s.Tables.CreateTaken(), "")
	}
	for _, r := range s.Routes {
		ddl := s.CreateTable(r)
		// Mappings that share a table can produce the same statement.
		if r.Create && !strings.Contains(text, ddl) {
			text += ddl
		}
	}
	return text
}

// CreateTable returns the statement for the table of a mapping, with the columns of all mappings that share it.
func (s *SQL) CreateTable(r *route.Route) string {
	sharing := s.tableRoutes().Filter(func(other *route.Route) bool { return other.Table.Name == r.Table.Name })
	if len(sharing) < 2 {
		return s.Tables.CreateTable(r.Table)
	}

	merged := *r.Table
	merged.Columns = mergeColumns(sharing, r.Table.Key)
	return s.Tables.CreateTable(&merged)
}

// mergeColumns returns each column of the routes once, except for those in primaryKey. It makes them all nullable,
// because a mapping that inserts a row has no values for the columns of the others.
func mergeColumns(routes route.Routes, primaryKey []dialect.Column) []dialect.Column {
	var merged []dialect.Column
	for _, r := range routes {
		for _, column := range r.Table.Columns {
			if hasColumn(primaryKey, column.Name) || hasColumn(merged, column.Name) {
				continue
			}
			column.NotNull = false
			merged = append(merged, column)
		}
	}
	return merged
}

func hasColumn(columns []dialect.Column, name string) bool {
	return slices.ContainsFunc(columns, func(c dialect.Column) bool { return strings.EqualFold(c.Name, name) })
}

// Migrate creates the missing tables of Lockkeeper, and those of the routes with Create. It probes each table before it
// creates it, because a user who can write may lack the CREATE privilege.
func (s *SQL) Migrate(ctx context.Context) error {
	if err := s.createOwnTables(ctx); err != nil {
		return s.explain(ctx, err)
	}

	// A failure must not stop a worker that migrates as it starts, as on a database that is briefly read-only. Each
	// worker tries again, and logs the result.
	_, _ = s.HideFromPublicAPI(ctx)

	return s.explain(ctx, s.createMappedTables(ctx))
}

// HideFromPublicAPI calls dialect.DB.HideFromPublicAPI for this job.
func (s *SQL) HideFromPublicAPI(ctx context.Context) (revokes []string, err error) {
	var statements []string
	for _, r := range s.Routes {
		statements = append(statements, r.SQL...)
	}
	return s.Tables.HideFromPublicAPI(ctx, s.DB, strings.Join(statements, "\n"))
}

func (s *SQL) createOwnTables(ctx context.Context) error {
	if err := s.createFenceTable(ctx); err != nil {
		return err
	}
	if s.Routes.Takes() {
		if err := s.createTakeTables(ctx); err != nil {
			return fmt.Errorf("flush: create the tables for take mappings: %w", err)
		}
	}

	// A table can exist without its primary key, for example during a restore.
	if err := s.Tables.CheckOwnKeys(ctx, s.DB); err != nil {
		return fmt.Errorf("flush: %w", err)
	}
	return nil
}

// createFenceTable creates lockkeeper_fence, unless it is already usable.
func (s *SQL) createFenceTable(ctx context.Context) error {
	probeErr := s.probeFence(ctx)
	if probeErr == nil {
		return nil
	}

	// Fence.Migrate would also revoke the privileges of a role that HideFromPublicAPI spares.
	err := s.create(ctx, s.Fence.Migration(), func() error { return s.probeFence(ctx) })
	if err == nil {
		return nil
	}
	err = fmt.Errorf("flush: create the table lockkeeper_fence: %w", err)

	if s.Tables.LacksPrivilege(s.ErrorCodeOf(probeErr)) { // another user may have created the table
		return s.addMissingGrants(ctx, errors.Join(err, s.explainFenceError(ctx, probeErr)))
	}
	return s.suggestGrant(ctx, "lockkeeper_fence", err)
}

// suggestGrant adds the remedy to the error of a CREATE TABLE that the user isn't allowed to run. PostgreSQL's own
// message doesn't say which privilege is missing.
func (s *SQL) suggestGrant(ctx context.Context, table string, err error) error {
	if !s.Tables.LacksPrivilege(s.ErrorCodeOf(err)) {
		return err
	}
	grant := s.Tables.FindCreateGrant(ctx, s.DB, table)
	if grant == "" {
		return s.addMissingGrants(ctx, err)
	}
	return fmt.Errorf("%w\nThe user lacks the CREATE privilege on the schema. Ask an administrator to apply "+
		"the SQL from flush migrate --print, or to run this in the same database:\n  %s", err, grant)
}

// createTakeTables creates lockkeeper_taken and lockkeeper_parked, unless they are already usable.
func (s *SQL) createTakeTables(ctx context.Context) error {
	probe := func() error { return s.Tables.ProbeTaken(ctx, s.DB, s.ErrorCodeOf) }
	if probe() == nil {
		return nil
	}

	for _, ddl := range s.Tables.CreateTaken() {
		if err := s.create(ctx, ddl, probe); err != nil {
			err = errors.Join(err, probe()) // also say why the tables aren't usable as they are
			return s.suggestGrant(ctx, "lockkeeper_taken", err)
		}
	}
	return nil
}

func (s *SQL) createMappedTables(ctx context.Context) error {
	for _, r := range s.Routes {
		probe := func() error { return s.Tables.Probe(ctx, s.DB, r.Table) }
		if !r.Create || probe() == nil {
			continue
		}
		if err := s.create(ctx, s.CreateTable(r), probe); err != nil {
			return fmt.Errorf("flush: create the table %s: %w", r.Table.Name, s.suggestGrant(ctx, r.Table.Name, err))
		}
	}
	return nil
}

// create runs a CREATE TABLE statement, with retries. If several processes run it concurrently, all but one can fail on
// PostgreSQL despite IF NOT EXISTS. A failure is therefore ignored if probe succeeds, which shows that the table
// exists.
func (s *SQL) create(ctx context.Context, ddl string, probe func() error) error {
	const (
		maxAttempts = 10
		retryDelay  = 20 * time.Millisecond
	)

	var err error
	for range maxAttempts {
		err = s.execDDL(ctx, ddl)
		if err == nil {
			return nil
		}

		// This loop only retries the race to create the table, and not a failure such as a lost connection.
		if s.Classify(err) == dialect.Transient {
			return err
		}
		if probe() == nil {
			return nil
		}
		if s.Tables.LacksPrivilege(s.ErrorCodeOf(err)) {
			return err
		}

		if err := backoff.Sleep(ctx, retryDelay, nil); err != nil {
			return err
		}
	}
	return err
}

func (s *SQL) execDDL(ctx context.Context, ddl string) error {
	return s.Tables.WithSettings(ctx, s.DB, func(q dialect.Queryer) error {
		_, err := q.ExecContext(ctx, ddl)
		return err
	})
}
