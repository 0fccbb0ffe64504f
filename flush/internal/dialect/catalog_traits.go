package dialect

import (
	"context"
	"database/sql"
	"regexp"
	"slices"
	"strings"
)

// A trait is a property of a table that affects writes, such as a trigger. Each occurrence comes with a string of
// details, such as the trigger's source, which tableInfo.traits collects.
type trait string

// The traits, as the catalog queries name them. The comments describe the detail that is selected with each.
const (
	idColumn             trait = "id"       // the name of an auto-increment column
	inaccessibleID       trait = "closed"   // the name of such a column that this user may not read or insert
	updateTrigger        trait = "update"   // the source of a trigger that can change an update
	idTrigger            trait = "nextval"  // the name of a BEFORE INSERT trigger that calls nextval
	rowPolicy            trait = "policy"   // no detail: policies limit the rows of this user
	otherTrigger         trait = "trigger"  // any detail: another trigger or a rule can skip or change a write
	deleteTrigger        trait = "deletes"  // the source of a trigger or rule that can take the place of a delete
	writeTrigger         trait = "writes"   // the source of a trigger for inserts or updates; on MySQL, no detail
	afterTrigger         trait = "after"    // no detail: MariaDB has an AFTER INSERT or AFTER UPDATE trigger
	hiddenTriggers       trait = "hidden"   // no detail: MySQL hides any triggers from this user
	childTables          trait = "children" // no detail: other tables inherit from this one, but not its unique indexes
	inaccessibleSequence trait = "sequence" // the name of a column whose sequence this user may not use
)

func (info *tableInfo) readTraits(ctx context.Context, q Queryer) error {
	info.traits = make(map[trait][]string)
	text, args := info.server.traitsQuery(info)
	return query(ctx, q, info.scanTrait, text, args...)
}

// scanTrait adds a row of (trait, detail) to info.traits.
func (info *tableInfo) scanTrait(rows *sql.Rows) error {
	var name trait
	var detail string
	if err := rows.Scan(&name, &detail); err != nil {
		return err
	}
	info.traits[name] = append(info.traits[name], detail)
	return nil
}

func (info *tableInfo) hasTrait(name trait) bool { return len(info.traits[name]) > 0 }

// isAutoIncrement reports whether each insert consumes a generated value for the column.
func (info *tableInfo) isAutoIncrement(c columnInfo) bool {
	return slices.Contains(info.traits[idColumn], c.name) ||
		slices.Contains(info.traits[inaccessibleID], c.name)
}

// hasTriggers reports whether a trigger or a rule can skip or change a write.
func (info *tableInfo) hasTriggers() bool {
	return info.hasTrait(updateTrigger) || info.hasTrait(otherTrigger)
}

// mayReviveRows reports whether triggers appear to implement soft deletes: a delete trigger and a write trigger
// mention the same unmapped column, such as deleted_at. Rewriting an unchanged row may then undelete it.
func (info *tableInfo) mayReviveRows() bool {
	deleteSource := strings.Join(info.traits[deleteTrigger], ";")
	writeSource := strings.Join(info.traits[writeTrigger], ";")
	if deleteSource == "" {
		return false
	}

	for _, column := range info.unmappedColumns() {
		nameAsWord := regexp.MustCompile(`(?i)(^|\W)` + regexp.QuoteMeta(column.name) + `(\W|$)`)
		if nameAsWord.MatchString(deleteSource) && nameAsWord.MatchString(writeSource) {
			return true
		}
	}
	return false
}

// MayHaveTrigger reports whether a trigger or rule may run when a row is inserted or updated. It returns true unless
// the catalog rules that out.
func (db *DB) MayHaveTrigger(ctx context.Context, q Queryer, t *Table) bool {
	p, err := db.currentPlan(ctx, q, t)
	if err != nil || p.hasTriggers() || p.hasTrait(hiddenTriggers) || p.hasTrait(afterTrigger) {
		return true
	}
	for _, source := range p.traits[writeTrigger] {
		// PostgreSQL enforces foreign keys with built-in triggers, whose functions are named RI_FKey_*.
		isBuiltIn := strings.HasPrefix(source, "RI_FKey_")
		if !isBuiltIn {
			return true
		}
	}
	return false
}
