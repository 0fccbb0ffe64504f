package dialect

import (
	"context"
	"errors"
	"fmt"
	"time"
)

// Reading a table's catalog takes several queries, so a DB caches one plan for each Table.

// maxPlans bounds the plan cache, in case a caller creates a new Table for every call.
const maxPlans = 1024

// maxPlanAge is how long a new trigger or column can go unnoticed.
const maxPlanAge = 10 * time.Second

// withPlan calls f with the table's current plan, inside WithSettings. If f fails in a way that a schema change could
// explain, the cached plan is discarded. action, such as "write to", starts the error message.
func (db *DB) withPlan(
	ctx context.Context, q Queryer, t *Table, action string, f func(q Queryer, p *plan) error,
) error {
	p, err := db.currentPlan(ctx, q, t)
	if err != nil {
		return err
	}

	err = db.WithSettings(ctx, q, func(q Queryer) error { return f(q, p) })
	if err != nil {
		if db.mayBeSchemaChange(err) {
			db.invalidatePlan(t)
		}
		return fmt.Errorf("%s the table %q: %w", action, t.Name, err)
	}
	return nil
}

// mayBeSchemaChange reports whether an altered table could explain err. That is assumed of every error except
// a lock conflict, a foreign key violation and ErrRepeat, which only asks to repeat a write with a savepoint.
func (db *DB) mayBeSchemaChange(err error) bool {
	codeOf := db.server.guessCode
	causedByOtherRows := db.IsBusy(err, codeOf) || db.Classify(err, codeOf) == BadReference
	return !causedByOtherRows && !errors.Is(err, ErrRepeat)
}

// currentPlan returns a plan that reflects the catalog. The table may be altered at any time, so the catalog is
// read again after an error and after maxPlanAge.
func (db *DB) currentPlan(ctx context.Context, q Queryer, t *Table) (*plan, error) {
	p, err := db.cachedPlan(t)
	if err != nil {
		return nil, err
	}
	if time.Since(p.readAt) > maxPlanAge {
		return db.refreshPlan(ctx, q, t)
	}
	return p, nil
}

// cachedPlan returns the table's plan without querying the database. On a cache miss, it validates the mapping and
// caches a provisional plan, built without the catalog. That plan's readAt is zero, so currentPlan sees it as expired.
func (db *DB) cachedPlan(t *Table) (*plan, error) {
	db.mu.Lock()
	defer db.mu.Unlock()
	if p := db.plans[t]; p != nil {
		return p, nil
	}

	if err := db.Check(t); err != nil {
		return nil, err
	}
	if len(db.plans) >= maxPlans {
		clear(db.plans)
	}
	provisional := newPlan(newTableInfo(db.server, t), t.Columns)
	db.plans[t] = provisional
	return provisional, nil
}

// refreshPlan reads the catalog, and replaces the table's cached plan.
func (db *DB) refreshPlan(ctx context.Context, q Queryer, t *Table) (*plan, error) {
	return db.replacePlan(ctx, q, t, (*tableInfo).readCatalog)
}

// refreshPlanWithIndexes is like refreshPlan, but also reads a mirror's indexes, which writes don't need.
func (db *DB) refreshPlanWithIndexes(ctx context.Context, q Queryer, t *Table) (*plan, error) {
	return db.replacePlan(ctx, q, t, (*tableInfo).readCatalogAndIndexes)
}

// A catalogReader fills in a tableInfo.
type catalogReader func(*tableInfo, context.Context, Queryer) error

// replacePlan caches a plan built from what read loads. Goroutines share the plan, so its tableInfo must not change
// afterward.
func (db *DB) replacePlan(ctx context.Context, q Queryer, t *Table, read catalogReader) (*plan, error) {
	// A table enters the cache through cachedPlan, which validates it and enforces maxPlans.
	if _, err := db.cachedPlan(t); err != nil {
		return nil, err
	}

	info := newTableInfo(db.server, t)
	err := db.WithSettings(ctx, q, func(q Queryer) error { return read(info, ctx, q) })
	if err != nil {
		return nil, fmt.Errorf("inspect table %q: %w", t.Name, err)
	}
	p := newTablePlan(info)

	db.mu.Lock()
	defer db.mu.Unlock()
	db.plans[t] = p
	return p, nil
}

// invalidatePlan removes the table's plan, so that the database is asked again.
func (db *DB) invalidatePlan(t *Table) {
	db.mu.Lock()
	defer db.mu.Unlock()
	delete(db.plans, t)
}
