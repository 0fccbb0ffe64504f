package dialect

import (
	"cmp"
	"context"
	"database/sql"
	"errors"
	"fmt"
	"slices"
	"strings"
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

// A sighting is the outcome of the last search of a table. It holds for as long as the policies stay the same.
type sighting struct {
	table     string // its canonical name
	policies  []policy
	at        time.Time
	hasRow    bool  // the policies have shown a row
	hiddenErr error // they have hidden all rows
}

// isUndecided reports whether the search failed or timed out.
func (s sighting) isUndecided() bool { return !s.hasRow && s.hiddenErr == nil }

// savesSearch reports whether the policies have shown a row, or a recent search had no result.
func (s sighting) savesSearch() bool {
	return s.hasRow || (s.isUndecided() && time.Since(s.at) < searchBackoff)
}

// UndecidedTables returns the tables whose policies may hide all rows, because the last search for one had no result.
func (db *DB) UndecidedTables() (names []string) {
	db.mu.Lock()
	defer db.mu.Unlock()
	for _, s := range db.sightings {
		if s.isUndecided() {
			names = append(names, s.table)
		}
	}
	return names
}

func (db *DB) sightingOf(quotedName string) sighting {
	db.mu.Lock()
	defer db.mu.Unlock()
	return db.sightings[quotedName]
}

func (db *DB) recordSighting(t securedTable, s sighting) {
	s.table = t.canonicalName
	s.policies = t.policies
	s.at = time.Now()
	db.mu.Lock()
	defer db.mu.Unlock()
	db.sightings[t.quotedName] = s
}

// checkUpdatable fails if policies keep this user from updating any row of a table. They are usually meant for the
// application's users, as in USING (owner = auth.uid()).
func (db *DB) checkUpdatable(ctx context.Context, tx *sql.Tx, t securedTable) error {
	if err := t.requireUpdate(); err != nil {
		return err
	}
	last := db.sightingOf(t.quotedName)
	if !slices.Equal(last.policies, t.policies) {
		last = sighting{}
	}
	if t.isOpenFor("SELECT") && t.isOpenFor("UPDATE") || last.savesSearch() {
		return nil
	}

	found, isComplete, err := db.server.searchRows(ctx, tx, t.quotedName, updateLock)
	var result sighting
	switch {
	case !isComplete:
		result.hiddenErr = last.hiddenErr // one slow search must not discard what a pause has kept
	case found.canUpdate:
		result.hasRow = true
	case found.canRead:
		result.hiddenErr = t.hiddenError("UPDATE")
	case t.isOpenFor("SELECT"):
		return nil // the table is empty
	default:
		result.hiddenErr = t.hiddenError("SELECT")
	}
	db.recordSighting(t, result)
	return cmp.Or(err, result.hiddenErr)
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
	if last := w.db.sightingOf(p.quotedName); last.hasRow && last.at.After(p.readAt) {
		return nil
	}

	secured, err := p.server.findSecured(ctx, w.tx, p.quotedName)
	for _, t := range secured {
		w.db.recordSighting(t, sighting{hasRow: true})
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
	return secured[0].requireUpdate()
}

// CheckReadable returns an error if a table only seems to be empty, because policies hide all its rows.
func (db *DB) CheckReadable(ctx context.Context, pool *sql.DB, table *Table) error {
	secured, err := db.server.findSecured(ctx, pool, newTableInfo(db.server, table).quotedName)
	if err != nil || len(secured) == 0 {
		return err
	}
	t := secured[0]
	if len(t.policies) == 0 {
		return t.hiddenError("SELECT")
	}
	if t.isOpenFor("SELECT") {
		return nil
	}

	return db.InTransaction(ctx, pool, func(tx *sql.Tx) error {
		found, isComplete, err := db.server.searchRows(ctx, tx, t.quotedName, noLock)
		if isComplete && found.hasRows && !found.canRead {
			return t.hiddenError("SELECT")
		}
		return err
	})
}

// checkUpdatable fails if policies keep the statements from updating any row of a table. It searches for a visible row
// only if a single update is all that they do. Other statements may select a tenant, or have their own work to do.
func (s *Statements) checkUpdatable(ctx context.Context, tx *sql.Tx) error {
	if len(s.parsed) > 1 || s.parsed[0].Has("INSERT") {
		return s.checkPolicies(ctx, tx, securedTable.requireUpdate)
	}
	return s.checkPolicies(ctx, tx, func(t securedTable) error { return s.db.checkUpdatable(ctx, tx, t) })
}

// checkPolicies calls check for each table with row-level security that the statements update.
func (s *Statements) checkPolicies(ctx context.Context, q Queryer, check func(securedTable) error) error {
	// With set_config, the statements can run as another role or tenant than this check.
	if slices.ContainsFunc(s.parsed, func(stmt *usersql.Statement) bool { return stmt.Has("SET_CONFIG") }) {
		return nil
	}

	var calls strings.Builder // the preceding statements that may switch the role through a function
	for i, stmt := range s.parsed {
		updated := stmt.UpdatedTables()
		if len(updated) == 0 && stmt.At(stmt.Verb).Is("SELECT", "CALL") && stmt.Has("(") {
			calls.WriteString(stmt.Rewrite(func(int, usersql.Token) string { return "NULL" }) + ";")
		}
		secured, err := s.db.server.findSecured(ctx, q, updated...)
		if err != nil {
			return err
		}
		for _, t := range secured {
			if !stmt.Has("WHERE", "MERGE") && t.allows("UPDATE") { // an UPDATE that reads no column needs no SELECT policy
				continue
			}
			hiddenErr := check(t)
			if hiddenErr == nil {
				continue
			}
			if calls.String() != "" {
				maySwitch, err := s.db.server.maySwitchRole(ctx, q, calls.String(), t.quotedName)
				if err != nil {
					return err
				}
				if maySwitch {
					continue
				}
			}
			return usersql.InStatement(i, hiddenErr)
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
		Err: fmt.Errorf("%w, so the flush needs a dedicated role with a policy for each; "+
			"if your application shares this role, these policies let it read and change all their rows", ErrOwnTablesHidden),
		Statements: remedies,
	}
}
