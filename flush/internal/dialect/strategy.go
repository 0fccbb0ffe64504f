package dialect

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
)

// A strategy says which ways to write are safe for Apply, and remembers which have failed.
type strategy struct {
	unfit          error // why no row may be written
	isUnique       bool  // an index keeps a key from having several rows
	ambiguousKeys  []int // the key columns that can take different values as equal
	revivesRows    bool  // see mayReviveRows
	needsLookup    bool  // no shortcut is safe
	mayProposeRows bool  // inserting a row that exists is noticed, takes no id and runs no trigger
	withoutMerges  *plan // sets the results of merges, if the database can't compute them exactly

	// These are set only for taken values.
	returnsOld bool  // a trigger uses the old row as a whole
	restored   []int // the columns that a trigger sets from their old values

	wasMixed     atomic.Bool // the last batch was not all updates, or with Insert not all new rows
	wasShort     atomic.Bool // a shortcut has written the last batch
	upsertFailed atomic.Bool
	limited      atomic.Pointer[plan] // see withLimits
	hotColumn    atomic.Pointer[hotColumn]
}

func (p *plan) chooseStrategy() {
	t := p.table
	if err := errors.Join(append(p.checkConversions(), p.problems...)...); err != nil {
		p.unfit = unfitTable{err}
	}
	index := p.keyIndex()
	p.isUnique = index != nil && !p.hasTrait(childTables)
	if t.IsTaken {
		p.findRestoredColumns(p.traits[updateTrigger])
	}
	takesIDs := slices.ContainsFunc(p.unmappedColumns(), func(c columnInfo) bool {
		return slices.Contains(p.traits[idColumn], c.name) || slices.Contains(p.traits[closedID], c.name)
	})
	p.mayProposeRows = len(index) == len(t.Key) && !takesIDs && !p.hasTriggers() && len(p.unsetColumns()) == 0
	for i := range t.Key {
		if p.findAmbiguity(i).why != "" {
			p.ambiguousKeys = append(p.ambiguousKeys, i)
		}
	}
	p.needsLookup = len(p.ambiguousKeys) > 0
	p.server.adjustStrategy(p)
	p.needsLookup = p.needsLookup || !p.isUnique || p.mayKeepRows() || t.keepsStored()
}

// findAmbiguity returns why the i-th column, which is in the key, can take different values as equal.
func (p *plan) findAmbiguity(i int) ambiguity {
	if p.fits[i].column == nil {
		return ambiguity{}
	}
	return p.server.findAmbiguity(p.tableInfo, p.columns[i].Type, p.fits[i].column)
}

// checkConversions returns errors about the columns in which Apply could not merge exactly, or not tell keys apart.
func (p *plan) checkConversions() (errs []error) {
	for i, c := range p.columns {
		has, problem := p.fits[i].column, ""
		switch {
		case has == nil:
		case i < len(p.table.Key) && !p.table.IsMirror():
			problem = p.findKeyProblem(i)
		case c.Merge.Computes():
			problem = p.findMergeProblem(i)
		}
		if problem != "" {
			errs = append(errs, fmt.Errorf("the column %q of the table %q is of the type %s, %s", has.name, p.table.Name, has.typ, problem))
		}
	}
	return errs
}

func (p *plan) findKeyProblem(i int) string {
	switch {
	case !p.findAmbiguity(i).converts:
		return ""
	case p.fits[i].enforced.family == integerFamily:
		return "in which a text can find the row of another key: write int64 in the key of the mapping"
	}
	return fmt.Sprintf("in which a key of the type %s can find the row of another key: write the column's type in the mapping, or use sql", p.columns[i].Type)
}

func (p *plan) findMergeProblem(i int) string {
	c, typ := p.columns[i], p.fits[i].enforced
	switch {
	case p.fits[i].roundsSums && c.Merge.Accumulates():
		return fmt.Sprintf("which would round the sums of merge: %s; give it an exact type, or write float64 in the mapping", c.Merge)
	case typ.family == unenforcedFamily:
	case c.Type.Kind.IsNumber() && !typ.isNumber():
		return fmt.Sprintf("but merge: %s needs a column of numbers: change its type, or use sql", c.Merge)
	case !c.Type.Kind.IsNumber() && !typ.hasDay():
		return fmt.Sprintf("but merge: %s needs a column of times or dates: change its type, or use sql", c.Merge)
	}
	return ""
}

// findRestoredColumns reads the sources of the triggers that run before an update. One that can't be read may do anything.
func (p *plan) findRestoredColumns(sources []string) {
	source := strings.Join(sources, ";")
	p.returnsOld = slices.Contains(sources, "") || wholeOldRow.MatchString(source)
	for i, c := range p.table.Columns {
		if restoresColumn(source, c.Name) {
			p.restored = append(p.restored, len(p.table.Key)+i)
		}
	}
}

// wholeOldRow matches the source of a trigger that uses the old row as a whole, as RETURN OLD does.
var wholeOldRow = regexp.MustCompile(`(?i)\bOLD[^.\w]`)

// restoresColumn reports whether the source of a trigger sets a column from its old value. The rows can't show
// that: a value also stays as it was if a trigger only tidies it up, for example to small letters.
func restoresColumn(source, column string) bool {
	name := "[\"`]?" + regexp.QuoteMeta(column)
	return source != "" && regexp.MustCompile(`(?i)(\b(SET|THEN|ELSE|BEGIN)\b|[;,\n])\s*(NEW\.)?`+name+"[\"`]?"+`\s*:?=[^;]*\bOLD\.`+name+`(\W|$)`).MatchString(source)
}

// mayKeepRows reports whether a trigger can drop a taken value from a row that the database counts as written.
func (p *plan) mayKeepRows() bool { return p.returnsOld || len(p.restored) > 0 }
