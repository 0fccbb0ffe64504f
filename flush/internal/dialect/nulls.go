package dialect

import (
	"context"
	"regexp"
	"slices"
	"strings"
)

// NullRules say what the database does if a write has no value for a column.
type NullRules struct {
	IsNotNull  bool
	HasDefault bool

	MayBeFilled   bool // a trigger, or MySQL's rule for TIMESTAMP columns, may supply a value for a NOT NULL column
	MayBeRestored bool // a trigger seems to handle this column, so it may keep the stored value
}

// ReadNullRules returns the rules for each of the mapping's columns that the table has, apart from its key.
func (db *DB) ReadNullRules(ctx context.Context, q Queryer, t *Table) (map[string]NullRules, error) {
	p, err := db.refreshPlanWithIndexes(ctx, q, t)
	if err != nil {
		return nil, err
	}

	fillsTimestamps := p.server.facts().fillsNullTimestamps
	mayHaveTrigger := p.hasTriggers() || p.hasTrait(hiddenTriggers)
	rules := make(map[string]NullRules)
	for _, mapped := range t.Columns {
		c := p.findColumn(mapped.Name)
		if c == nil {
			continue
		}
		rules[mapped.Name] = NullRules{
			IsNotNull:     c.isNotNull,
			HasDefault:    c.hasDefault,
			MayBeFilled:   mayHaveTrigger || fillsTimestamps && strings.HasPrefix(c.typ, "timestamp"),
			MayBeRestored: p.mayHaveTriggerFor(c.name),
		}
	}
	return rules, nil
}

// mayHaveTriggerFor reports whether a trigger names a column or uses the whole old row, or its source is unknown. The
// common trigger that only sets updated_at does neither.
//
// It doesn't assume a trigger just because MySQL would hide it. That is so for most users, and few tables have one.
func (p *plan) mayHaveTriggerFor(column string) bool {
	// PostgreSQL lists the source of an otherTrigger as a writeTrigger, unless it is a rule.
	hasUnknownSource := slices.Contains(p.traits[otherTrigger], "") && !p.hasTrait(writeTrigger) && !p.hasTrait(hiddenTriggers)
	if hasUnknownSource || analyzeUpdateTriggers(p.table, p.traits[updateTrigger]).usesOldRow {
		return true
	}

	sources := slices.Concat(p.traits[updateTrigger], p.traits[otherTrigger], p.traits[writeTrigger])
	return slices.ContainsFunc(sources, nameAsWord(column).MatchString)
}

// nameAsWord matches a name in SQL source, unless it is part of a longer identifier.
func nameAsWord(name string) *regexp.Regexp {
	return regexp.MustCompile(`(?i)(^|\W)` + regexp.QuoteMeta(name) + `(\W|$)`)
}
