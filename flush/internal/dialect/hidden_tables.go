package dialect

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
	"github.com/lockkeeper/lockkeeper/flush/internal/usersql"
	"github.com/lockkeeper/lockkeeper/internal/sql/sqlerr"
)

// Row-level security hides rows without an error, so they look deleted. That can't be detected for a single row, and a
// policy may hide other tenants' rows on purpose. But if the user is shut out of a whole table, every value would be
// discarded. The checks in this file return a schemaError then, which pauses the mapping until it passes a retry.
//
// They bypass the cached plan, because row-level security can be enabled at any moment.

const (
	// maxSearchTime limits the search for a visible row, which may have to evaluate a policy for every row.
	maxSearchTime = time.Second

	// searchBackoff is how long a search that failed or timed out isn't repeated.
	searchBackoff = time.Minute
)

// A clearance exempts a table from searches for as long as its policies stay the same.
type clearance struct {
	policies []policy
	at       time.Time
	hasRow   bool // the policies have shown a row; otherwise, the clearance expires after searchBackoff
}

func (c clearance) covers(t securedTable) bool {
	return slices.Equal(c.policies, t.policies) && (c.hasRow || time.Since(c.at) < searchBackoff)
}

func (db *DB) clearanceOf(quotedName string) clearance {
	db.mu.Lock()
	defer db.mu.Unlock()
	return db.clearances[quotedName]
}

func (db *DB) setClearance(t securedTable, c clearance) {
	db.mu.Lock()
	defer db.mu.Unlock()
	db.clearances[t.quotedName] = c
}

// checkUpdatable fails if policies keep this user from updating any row of a table. They are usually meant for the
// application's users, as in USING (owner = auth.uid()).
func (db *DB) checkUpdatable(ctx context.Context, tx *sql.Tx, t securedTable) error {
	if err := t.require("SELECT", "UPDATE"); err != nil {
		return err
	}
	if t.isOpenFor("SELECT") && t.isOpenFor("UPDATE") || db.clearanceOf(t.quotedName).covers(t) {
		return nil
	}

	// The caller's deadline may end the search, which mustn't happen to the next write too.
	db.setClearance(t, clearance{policies: t.policies, at: time.Now()})
	found, isComplete, err := db.server.searchRows(ctx, tx, t.quotedName, updateLock)
	if err != nil || !isComplete {
		return err
	}
	if found.canUpdate {
		db.setClearance(t, clearance{policies: t.policies, at: time.Now(), hasRow: true})
		return nil
	}

	db.setClearance(t, clearance{})
	switch {
	case found.canRead:
		return t.hiddenError("UPDATE")
	case t.isOpenFor("SELECT"):
		return nil
	default:
		return t.hiddenError("SELECT")
	}
}

// checkNotHidden is called after an update has found none of its rows. It fails if policies are the likely cause.
func (w *writer) checkNotHidden(ctx context.Context) error {
	secured, err := w.plan.server.findSecured(ctx, w.tx, w.plan.quotedName)
	if err != nil || len(secured) == 0 {
		return err
	}
	return w.db.checkUpdatable(ctx, w.tx, secured[0])
}

// recordVisibleRow is called after an update has found a row. The table may rightly become empty under these policies.
func (w *writer) recordVisibleRow(ctx context.Context) error {
	p := w.plan
	if !p.hasTrait(rowPolicy) {
		return nil
	}
	if last := w.db.clearanceOf(p.quotedName); last.hasRow && last.at.After(p.readAt) {
		return nil
	}

	secured, err := p.server.findSecured(ctx, w.tx, p.quotedName)
	for _, t := range secured {
		w.db.setClearance(t, clearance{policies: t.policies, at: time.Now(), hasRow: true})
	}
	return err
}

// probeUpdatePolicies fails if a table lacks a policy that updates need. It doesn't search for a row, because only the
// worker knows whether an empty result is suspicious.
func (db *DB) probeUpdatePolicies(ctx context.Context, q Queryer, quotedName string) error {
	secured, err := db.server.findSecured(ctx, q, quotedName)
	if err != nil || len(secured) == 0 {
		return err
	}
	return secured[0].require("SELECT", "UPDATE")
}

// CheckReadable returns an error if a table only seems to be empty, because policies hide all its rows.
func (db *DB) CheckReadable(ctx context.Context, pool *sql.DB, table *Table) error {
	secured, err := db.server.findSecured(ctx, pool, newTableInfo(db.server, table).quotedName)
	if err != nil || len(secured) == 0 {
		return err
	}
	t := secured[0]
	if err := t.require("SELECT"); err != nil || t.isOpenFor("SELECT") {
		return err
	}

	return db.InTransaction(ctx, pool, func(tx *sql.Tx) error {
		found, isComplete, err := db.server.searchRows(ctx, tx, t.quotedName, noLock)
		if isComplete && found.hasRows && !found.canRead {
			return t.hiddenError("SELECT")
		}
		return err
	})
}

// checkPolicies calls check for each table with row-level security that the statements update.
func (s *Statements) checkPolicies(ctx context.Context, q Queryer, check func(securedTable) error) error {
	// With set_config, the statements can run as another role or tenant than this check.
	if slices.ContainsFunc(s.parsed, func(stmt *usersql.Statement) bool { return stmt.Has("SET_CONFIG") }) {
		return nil
	}

	for i, stmt := range s.parsed {
		secured, err := s.db.server.findSecured(ctx, q, stmt.UpdatedTables()...)
		if err != nil {
			return err
		}
		for _, t := range secured {
			if !stmt.Has("WHERE") && t.allows("UPDATE") { // an UPDATE that reads no column needs no SELECT policy
				continue
			}
			if err := check(t); err != nil {
				return usersql.InStatement(i, err)
			}
		}
	}
	return nil
}

// ErrOwnTablesHidden means that Lockkeeper's own tables only seem to be empty.
var ErrOwnTablesHidden = errors.New("row-level security hides Lockkeeper's own tables")

// CheckOwnPolicies returns ErrOwnTablesHidden, with the missing policies, if this user is shut out of lockkeeper_fence
// or, if takes is set, out of a table for take mappings.
func (db *DB) CheckOwnPolicies(ctx context.Context, q Queryer, takes bool) error {
	own := db.ownTables(takes)
	secured, err := db.server.findSecured(ctx, q, lists.Map(own, func(t ownTable) string { return t.name })...)
	if err != nil {
		return err
	}

	var remedies []string
	for _, t := range secured {
		i := slices.IndexFunc(own, func(table ownTable) bool { return table.name == t.quotedName })
		if !t.allows("SELECT", "INSERT", own[i].privilege) {
			remedies = append(remedies, t.remedy)
		}
	}
	if len(remedies) == 0 {
		return nil
	}
	return &sqlerr.MissingGrantsError{
		Err:        fmt.Errorf("%w, so the flush needs a dedicated role with a policy for each", ErrOwnTablesHidden),
		Statements: remedies,
	}
}
