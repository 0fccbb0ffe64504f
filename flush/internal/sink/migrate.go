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
		if r.Create && !strings.Contains(text, ddl) { // mappings that share a table can produce the same statement
			text += ddl
		}
	}
	return text
}

// CreateTable returns the statement for the table of a mapping, with the columns of all mappings that share it.
func (s *SQL) CreateTable(r *route.Route) string {
	sharing := s.Routes.Filter(func(other *route.Route) bool { return other.Table.Name == r.Table.Name && !other.IsCustom() })
	if len(sharing) < 2 {
		return s.Tables.CreateTable(r.Table)
	}
	t := *r.Table
	t.Columns = nil
	for _, other := range sharing {
		for _, c := range other.Table.Columns {
			sameName := func(known dialect.Column) bool { return strings.EqualFold(known.Name, c.Name) }
			if !slices.ContainsFunc(slices.Concat(t.Key, t.Columns), sameName) {
				c.NotNull = false // another mapping may insert the row
				t.Columns = append(t.Columns, c)
			}
		}
	}
	return s.Tables.CreateTable(&t)
}

// Migrate creates the missing tables of Lockkeeper, and those of the routes with Create.
func (s *SQL) Migrate(ctx context.Context) error { return s.explain(ctx, s.migrate(ctx)) }

// migrate probes each table before it creates it, because a user who can write may lack the CREATE privilege.
func (s *SQL) migrate(ctx context.Context) error {
	if err := s.createOwnTables(ctx); err != nil {
		return err
	}
	return s.createMappedTables(ctx)
}

func (s *SQL) createOwnTables(ctx context.Context) error {
	// The resource name is arbitrary: the query only tests that the fence table is readable.
	if _, err := s.Fence.Current(ctx, "check"); err != nil {
		if err := s.Fence.Migrate(ctx); err != nil {
			return err
		}
	}
	probeTaken := func() error { return s.Tables.ProbeTaken(ctx, s.DB, s.Code) }
	if s.Routes.Takes() && probeTaken() != nil {
		for _, ddl := range s.Tables.CreateTaken() {
			if err := s.create(ctx, ddl, probeTaken); err != nil {
				return fmt.Errorf("flush: create the tables for take mappings: %w", errors.Join(err, probeTaken()))
			}
		}
	}
	// A table can exist without its primary key, for example during a restore.
	if err := s.Tables.CheckOwnKeys(ctx, s.DB); err != nil {
		return fmt.Errorf("flush: %w", err)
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
			return fmt.Errorf("flush: create the table %s: %w", r.Table.Name, err)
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
		err = s.Tables.WithSettings(ctx, s.DB, func(q dialect.Queryer) error {
			_, err := q.ExecContext(ctx, ddl)
			return err
		})
		if err == nil {
			return nil
		}
		if s.Classify(err) == dialect.Transient { // such as a lost connection; this loop only retries the race to create the table
			return err
		}
		if probe() == nil {
			return nil
		}
		if s.Tables.LacksPrivilege(s.Code(err)) {
			return err
		}
		if err := backoff.Sleep(ctx, retryDelay, nil); err != nil {
			return err
		}
	}
	return err
}
