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

// ReadNullRules returns the rules for each of the mapping's columns, apart from its key.
func (db *DB) ReadNullRules(ctx context.Context, q Queryer, t *Table) (map[string]NullRules, error) {
	p, err := db.refreshPlanWithIndexes(ctx, q, t)
	if err != nil {
		return nil, err
	}

	rules := make(map[string]NullRules)
	for _, mapped := range t.Columns {
		rules[mapped.Name] = p.nullRulesOf(mapped.Name)
	}
	return rules, nil
}

// nullRulesOf returns the rules for a column, or none if the table lacks it.
func (info *tableInfo) nullRulesOf(column string) NullRules {
	c := info.findColumn(column)
	if c == nil {
		return NullRules{}
	}
	fillsTimestamp := info.server.facts().fillsNullTimestamps && strings.HasPrefix(c.typ, "timestamp")
	return NullRules{
		IsNotNull:     c.isNotNull,
		HasDefault:    c.hasDefault,
		MayBeFilled:   info.hasTriggers() || info.hasTrait(hiddenTriggers) || fillsTimestamp,
		MayBeRestored: info.mayHaveTriggerFor(c.name),
	}
}

// mayHaveTriggerFor reports whether a trigger names a column or uses the whole old row, or its source is unknown. The
// common trigger that only sets updated_at does neither.
//
// It doesn't assume a trigger just because MySQL would hide it. That is so for most users, and few tables have one.
func (info *tableInfo) mayHaveTriggerFor(column string) bool {
	// PostgreSQL lists the source of an otherTrigger as a writeTrigger, unless it is a rule.
	hasUnknownSource := slices.Contains(info.traits[otherTrigger], "") && !info.hasTrait(writeTrigger) && !info.hasTrait(hiddenTriggers)
	if hasUnknownSource || analyzeUpdateTriggers(info.table, info.traits[updateTrigger]).usesOldRow {
		return true
	}

	sources := slices.Concat(info.traits[updateTrigger], info.traits[otherTrigger], info.traits[writeTrigger])
	return slices.ContainsFunc(sources, nameAsWord(column).MatchString)
}

// nameAsWord matches a name in SQL source, unless it is part of a longer identifier.
func nameAsWord(name string) *regexp.Regexp {
	return regexp.MustCompile(`(?i)(^|\W)` + regexp.QuoteMeta(name) + `(\W|$)`)
}
