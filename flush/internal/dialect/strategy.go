package dialect

import (
	"errors"
	"slices"
	"sync/atomic"
)

// There are two ways to write to a table that isn't a mirror. A fast path sends the rows without reading the table,
// and relies on the number of affected rows. The slow path looks the rows up first. The strategy says which paths are
// safe, and the writeHistory predicts which will succeed.

// A strategy describes which write paths the table's schema allows. It doesn't change once the plan is built.
type strategy struct {
	schemaErr        error // why no row may be written
	isUnique         bool  // an index keeps a key from having several rows
	ambiguousKeys    []int // the indexes of the key columns that can treat different values as equal
	revivesRows      bool  // unchanged rows must be written too, so that a trigger can undo a soft delete
	needsLookup      bool  // no fast path is safe
	canInsertBlindly bool  // an INSERT may include rows that already exist
	withoutMerges    *plan // writes merge results computed in Go, if the database can't compute them exactly

	triggers triggerEffects // how triggers can undo an update; only set for take mappings
}

// mergesInGo reports whether the slow path computes merges itself, and writes the results with withoutMerges.
func (s *strategy) mergesInGo() bool { return s.withoutMerges != nil }

// hasAmbiguousKey reports whether different keys, such as Ann and ann, can share a row.
func (s *strategy) hasAmbiguousKey() bool { return len(s.ambiguousKeys) > 0 }

// A writeHistory records how a table's recent batches went, because the next batch is likely to be similar.
type writeHistory struct {
	lastBatchMixed atomic.Bool // the last batch had rows that a plain UPDATE (or INSERT, if insert-only) would miss
	fastPathWorked atomic.Bool // a fast path wrote the last batch
	upsertFailed   atomic.Bool // an upsert was rejected or skipped rows, so it isn't tried again

	hotColumn atomic.Pointer[hotColumn] // the column that usually changes, if there is one
}

// initStrategy sets p.strategy from the table's indexes, triggers and column types.
func (p *plan) initStrategy() {
	p.schemaErr = p.joinSchemaProblems()

	// A table's unique index doesn't cover the rows of the tables that inherit from it.
	p.isUnique = p.hasKeyIndex() && !p.hasTrait(childTables)
	if p.table.IsTaken {
		p.triggers = analyzeUpdateTriggers(p.table, p.traits[updateTrigger])
	}
	p.canInsertBlindly = p.toleratesDuplicateInserts()
	p.ambiguousKeys = p.findAmbiguousKeys()

	// The order matters: adjustStrategy may clear needsLookup if the database's fast paths handle ambiguous keys
	// correctly, but it must not override alwaysNeedsLookup.
	p.needsLookup = p.hasAmbiguousKey()
	p.server.adjustStrategy(p)
	if p.alwaysNeedsLookup() {
		p.needsLookup = true
	}
}

// joinSchemaProblems returns a schemaError with every reason why no row may be written, or nil if there is none.
func (p *plan) joinSchemaProblems() error {
	problems := append(p.checkConversions(), p.problems...)
	if err := errors.Join(problems...); err != nil {
		return schemaError{err}
	}
	return nil
}

// toleratesDuplicateInserts reports whether inserting an existing row causes a key conflict, and has no other effect.
func (p *plan) toleratesDuplicateInserts() bool {
	// keyIndexColumns is the part of the key that a unique index covers, so equal lengths mean the whole key.
	conflictsOnKey := len(p.keyIndexColumns()) == len(p.table.Key)

	// The database builds the new row before it detects the conflict. By then, it may have generated an ID, checked
	// NOT NULL constraints and fired triggers.
	wastesIDs := slices.ContainsFunc(p.unmappedColumns(), p.isAutoIncrement)
	violatesNotNull := len(p.unmappedRequiredColumns()) > 0
	return conflictsOnKey && !wastesIDs && !violatesNotNull && !p.hasTriggers()
}

// alwaysNeedsLookup reports whether the fast paths are unsafe on every database.
func (p *plan) alwaysNeedsLookup() bool {
	// With merge: first, the writer must read the stored value to know whether to set the column.
	if p.table.hasMergeFirst() {
		return true
	}

	// A fast path takes "2 rows affected" as proof that both of its keys were written. But one key may have matched
	// both rows, or a trigger may have restored a row's old values.
	return !p.isUnique || p.triggers.mayDiscardValues()
}

// findAmbiguousKeys returns the indexes of the key columns that can treat different values as equal.
func (p *plan) findAmbiguousKeys() (indexes []int) {
	for i := range p.table.Key {
		if p.findAmbiguity(i).exists() {
			indexes = append(indexes, i)
		}
	}
	return indexes
}

// findAmbiguity returns why key column i can treat different values as equal.
func (p *plan) findAmbiguity(i int) ambiguity {
	if p.codecs[i].column == nil { // the column doesn't exist, or the catalog hasn't been read
		return ambiguity{}
	}
	return p.server.findAmbiguity(p.tableInfo, p.columns[i].Type, p.codecs[i].column)
}

// hasAmbiguousParent reports whether the database can treat different parents as equal.
func (p *plan) hasAmbiguousParent() bool {
	for i := range p.table.ParentWidth {
		if p.findAmbiguity(i).exists() {
			return true
		}
	}
	return false
}
