package dialect

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
)

// A strategy records which write paths are safe for a table, and which have recently failed.
type strategy struct {
	schemaErr        error // why no row may be written
	isUnique         bool  // an index keeps a key from having several rows
	ambiguousKeys    []int // the key columns that can treat different values as equal
	revivesRows      bool  // rewriting an unchanged row may undo a soft delete
	needsLookup      bool  // no fast path is safe
	canInsertBlindly bool  // inserting an existing row conflicts, uses no sequence value and fires no trigger
	withoutMerges    *plan // writes merge results computed in Go, if the database can't compute them exactly

	// Set only for take mappings.
	triggerUsesOldRow bool  // a trigger uses the old row as a whole
	restored          []int // the columns that a trigger sets from their old values

	lastBatchMixed atomic.Bool // the last batch had rows that a plain UPDATE (or INSERT, if insert-only) would miss
	fastPathWorked atomic.Bool // a fast path wrote the last batch
	upsertFailed   atomic.Bool
	limited        atomic.Pointer[plan] // caches the last result of withLimits
	hotColumn      atomic.Pointer[hotColumn]
}

// chooseStrategy decides from the table's indexes, triggers and column types which write paths are safe.
func (p *plan) chooseStrategy() {
	t := p.table
	if err := errors.Join(append(p.checkConversions(), p.problems...)...); err != nil {
		p.schemaErr = schemaError{err}
	}
	index := p.keyIndex()
	p.isUnique = index != nil && !p.hasTrait(childTables)
	if t.IsTaken {
		p.findRestoredColumns(p.traits[updateTrigger])
	}
	generatesIDs := slices.ContainsFunc(p.unmappedColumns(), func(c columnInfo) bool {
		return slices.Contains(p.traits[idColumn], c.name) || slices.Contains(p.traits[inaccessibleID], c.name)
	})
	p.canInsertBlindly = len(index) == len(t.Key) && !generatesIDs && !p.hasTriggers() && len(p.unmappedRequiredColumns()) == 0
	for i := range t.Key {
		if p.findAmbiguity(i).reason != "" {
			p.ambiguousKeys = append(p.ambiguousKeys, i)
		}
	}
	p.needsLookup = len(p.ambiguousKeys) > 0
	p.server.adjustStrategy(p)
	if !p.isUnique || p.triggerMayDiscardValues() || t.keepsStored() {
		p.needsLookup = true
	}
}

// findAmbiguity returns why key column i can treat different values as equal.
func (p *plan) findAmbiguity(i int) ambiguity {
	if p.codecs[i].column == nil {
		return ambiguity{}
	}
	return p.server.findAmbiguity(p.tableInfo, p.columns[i].Type, p.codecs[i].column)
}

// hasAmbiguousParent reports whether the database can treat different parents as equal.
func (p *plan) hasAmbiguousParent() bool {
	for i := range p.table.Parent {
		if p.findAmbiguity(i).reason != "" {
			return true
		}
	}
	return false
}

// checkConversions returns an error for each column whose type would make merges inexact or keys collide.
func (p *plan) checkConversions() (errs []error) {
	for i, c := range p.columns {
		dbColumn := p.codecs[i].column
		if dbColumn == nil {
			continue
		}
		var problem string
		switch {
		case i < len(p.table.Key) && !p.table.IsMirror():
			problem = p.findKeyProblem(i)
		case c.Merge.Computes():
			problem = p.findMergeProblem(i)
		}
		if problem != "" {
			errs = append(errs, fmt.Errorf("column %q of table %q has type %s, %s", dbColumn.name, p.table.Name, dbColumn.typ, problem))
		}
	}
	return errs
}

func (p *plan) findKeyProblem(i int) string {
	switch {
	case !p.findAmbiguity(i).converts:
		return ""
	case p.codecs[i].enforced.family == integerFamily:
		return "so a text key could match the wrong row: map the key as int64"
	}
	return fmt.Sprintf("so a key of type %s could match the wrong row: use the column's type in the mapping", p.columns[i].Type)
}

func (p *plan) findMergeProblem(i int) string {
	c := p.columns[i]
	typ := p.codecs[i].enforced
	switch {
	case p.codecs[i].roundsSums && c.Merge.Accumulates():
		return fmt.Sprintf("which would round the sums of merge: %s; change it to an exact type, or map it as float64 to accept rounding", c.Merge)
	case typ.family == unenforcedFamily:
		return ""
	case c.Type.Kind.IsNumber() && !typ.isNumber():
		return fmt.Sprintf("but merge: %s requires a numeric column: change its type, or use sql", c.Merge)
	case !c.Type.Kind.IsNumber() && !typ.hasDate():
		return fmt.Sprintf("but merge: %s requires a date or timestamp column: change its type, or use sql", c.Merge)
	}
	return ""
}

// findRestoredColumns scans the source of BEFORE UPDATE triggers for code that restores old values. A trigger
// whose source is hidden is assumed to restore the whole row.
func (p *plan) findRestoredColumns(sources []string) {
	source := strings.Join(sources, ";")
	p.triggerUsesOldRow = slices.Contains(sources, "") || wholeOldRow.MatchString(source)
	for i, c := range p.table.Columns {
		if restoresColumn(source, c.Name) {
			p.restored = append(p.restored, len(p.table.Key)+i)
		}
	}
}

// wholeOldRow matches the source of a trigger that uses the old row as a whole, as RETURN OLD does.
var wholeOldRow = regexp.MustCompile(`(?i)\bOLD[^.\w]`)

// restoresColumn reports whether a trigger assigns a column from its old value. Reading the row back can't show
// this, because a value also stays the same if a trigger merely normalizes it, for example to lowercase.
func restoresColumn(source, column string) bool {
	if source == "" {
		return false
	}
	const (
		optionalQuote  = "[\"`]?"
		statementStart = `(\b(SET|THEN|ELSE|BEGIN)\b|[;,\n])\s*`
	)
	name := optionalQuote + regexp.QuoteMeta(column)
	assignment := `(NEW\.)?` + name + optionalQuote + `\s*:?=`
	usesOldValue := `[^;]*\bOLD\.` + name + `(\W|$)`
	return regexp.MustCompile(`(?i)` + statementStart + assignment + usesOldValue).MatchString(source)
}

// triggerMayDiscardValues reports whether a trigger can discard a consumed value although its row counts as affected.
func (p *plan) triggerMayDiscardValues() bool { return p.triggerUsesOldRow || len(p.restored) > 0 }
