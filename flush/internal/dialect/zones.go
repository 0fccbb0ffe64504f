package dialect

import (
	"context"
	"fmt"
	"slices"

	"github.com/lockkeeper/lockkeeper/flush/internal/usersql"
	"github.com/lockkeeper/lockkeeper/flush/internal/value"
)

// This file rejects the times whose zone would be a guess, in a database that isn't in UTC.

// An OffsetRule rejects a time without an offset for a column that has a time zone. The flush would read that time in
// UTC, and the application's own statements in the database's zone. A write that breaks the rule returns it as its error.
type OffsetRule struct {
	Column string // the name of the mapping's column or parameter
	index  int    // of the value in a row
	zone   localZone
}

// Rejects reports whether a row breaks the rule.
func (r OffsetRule) Rejects(row []any) bool { return value.LacksOffset(row[r.index]) }

func (r OffsetRule) Error() string {
	return fmt.Sprintf("the time has no offset, and the database's time zone is %s: name the zone of the times in Redis, "+
		"as in zone: Asia/Shanghai or zone: UTC (the former default), and retry", r.zone.describe())
}

// needsOffsetRule reports whether the times for a column need an offset.
func (info *tableInfo) needsOffsetRule(mapped Column, column *columnInfo) bool {
	if column == nil || !mapped.AssumesUTC || info.databaseZone.isUTC() || !column.enforced.hasDate() {
		return false
	}
	return info.server.buildCodec(info, mapped, column, false).storesInstants
}

// offsetRules returns the rules for the mapping's columns.
func (p *plan) offsetRules() []OffsetRule {
	var rules []OffsetRule
	for i, c := range p.columns {
		if p.needsOffsetRule(c, p.codecs[i].column) {
			rules = append(rules, OffsetRule{index: i, Column: c.Name, zone: p.databaseZone})
		}
	}
	return rules
}

// readOffsetRules returns the rules for the parameters whose times may lack an offset.
func (s *Statements) readOffsetRules(ctx context.Context, q Queryer, stmt *usersql.Statement) ([]OffsetRule, error) {
	var rules []OffsetRule
	for i, param := range s.params {
		if !param.AssumesUTC {
			continue
		}
		for _, copied := range stmt.FindCopies(i) {
			info, column, err := s.db.readAssignedColumn(ctx, q, copied)
			if err != nil {
				return nil, err
			}
			if err := info.readLocalZone(ctx, q); err != nil {
				return nil, err
			}
			if info.needsOffsetRule(param, column) {
				rules = append(rules, OffsetRule{index: i, Column: param.Name, zone: info.databaseZone})
			}
		}
	}
	return rules, nil
}

// checkOffsets returns an error if a row breaks a rule.
func checkOffsets(rules []OffsetRule, rows [][]any) error {
	for _, rule := range rules {
		if slices.ContainsFunc(rows, rule.Rejects) {
			return rule
		}
	}
	return nil
}

// mayLackOffsets reports whether any of the mapping's columns has AssumesUTC.
func (t *Table) mayLackOffsets() bool {
	return slices.ContainsFunc(slices.Concat(t.Key, t.Columns), func(c Column) bool { return c.AssumesUTC })
}
