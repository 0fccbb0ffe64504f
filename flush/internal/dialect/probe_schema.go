package dialect

import (
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/lockkeeper/lockkeeper/flush/internal/value"
)

// checkMissingColumns returns an error for each column that the table lacks.
func checkMissingColumns(p *plan) (errs []error) {
	for i, c := range p.columns {
		if p.codecs[i].column != nil {
			continue
		}
		alike := slices.IndexFunc(p.dbColumns, func(dbColumn columnInfo) bool { return strings.EqualFold(dbColumn.name, c.Name) })
		switch {
		case alike >= 0:
			errs = append(errs, fmt.Errorf("table %q has no column %q: did you mean %q? Names are case-sensitive",
				p.table.Name, c.Name, p.dbColumns[alike].name))
		case p.isKeyColumn(i):
			errs = append(errs, fmt.Errorf("table %q has no column %q, which is in the mapping's key", p.table.Name, c.Name))
		default:
			c.NotNull = false // the suggested column must allow NULL for any existing rows
			errs = append(errs, fmt.Errorf("table %q has no column %q: ALTER TABLE %s ADD COLUMN %s", p.table.Name, c.Name, p.quotedName, defineColumn(p.server, c, false)))
		}
	}
	return errs
}

// An ambiguousKey reports a key column that can treat different keys as equal. Probe doesn't reject such a column,
// because earlier releases write to it, and an upgrade would stop a working job.
type ambiguousKey struct{ error }

func isAmbiguousKey(err error) bool { return errors.As(err, &ambiguousKey{}) }

// checkColumnTypes returns errors about the first width columns: those that can't be written, or not with the
// mapping's type, and key columns that can treat different keys as equal.
func checkColumnTypes(p *plan, width int) (errs []error) {
	for i, c := range p.columns[:width] {
		dbColumn := p.codecs[i].column
		if dbColumn == nil {
			continue
		}
		inKey := p.isKeyColumn(i)
		rejectsType := p.codecs[i].suggestedType != ""
		isUpdated := !inKey && p.table.Write != Insert
		defaultsToTime := c.HasDefault && c.Type.Kind == value.Timestamp // as with default: now
		switch {
		case dbColumn.isComputed:
			errs = append(errs, fmt.Errorf("column %q of table %q is a generated column and can't be written: remove it from the mapping",
				dbColumn.name, p.table.Name))
		case dbColumn.isIdentity && isUpdated:
			errs = append(errs, fmt.Errorf("column %q of table %q is GENERATED ALWAYS AS IDENTITY and can't be updated: remove it from the mapping",
				dbColumn.name, p.table.Name))
		case rejectsType && defaultsToTime && !parseType(p.server.facts().types, dbColumn.typ).hasDate():
			errs = append(errs, fmt.Errorf("column %q of table %q has type %s, which can't store a timestamp: to copy a value from Redis, map it as %s; to store the current time, compute it in a mapping with sql",
				dbColumn.name, p.table.Name, dbColumn.typ, p.codecs[i].suggestedType))
		case rejectsType:
			errs = append(errs, fmt.Errorf("column %q of table %q has type %s, which does not accept the mapping's type %s: map it as %s",
				dbColumn.name, p.table.Name, dbColumn.typ, c.Type, p.codecs[i].suggestedType))
		case inKey && !p.table.KeepsRows: // sharing a row is only a problem if one Redis key can delete it
			if a := p.findAmbiguity(i); a.exists() {
				errs = append(errs, explainAmbiguity(p, dbColumn, a))
			}
		}
	}
	return errs
}

// explainAmbiguity returns the error for an ambiguous key column. It only suggests altering the column if all of the
// table's columns are mapped. Otherwise the application may rely on it, for example to keep Ann and ann from being
// two users.
func explainAmbiguity(p *plan, dbColumn *columnInfo, a ambiguity) error {
	hint := dedicatedTableHint
	if len(p.unmappedColumns()) == 0 {
		hint += ", or change the column if only the flush writes to this table: " + a.change
	}
	return ambiguousKey{fmt.Errorf("key column %q of table %q %s: %s", dbColumn.name, p.table.Name, a.reason, hint)}
}

// checkVersion checks that VersionColumn, if the table has it, holds 64-bit integers. Versions don't count from 1, and
// even the first one needs more than 32 bits.
func checkVersion(p *plan) error {
	c := p.findColumn(VersionColumn)
	wideTypes := p.server.facts().versionTypes
	if c == nil || wideTypes == nil {
		return nil
	}
	for _, prefix := range wideTypes {
		if strings.HasPrefix(strings.ToLower(c.typ), prefix) {
			return nil
		}
	}
	return fmt.Errorf("column %q of table %q has type %s, but must be BIGINT", c.name, p.table.Name, c.typ)
}

// checkRequiredColumns returns an error for each column that every new row has to set, but that is not mapped.
func checkRequiredColumns(p *plan) (errs []error) {
	for _, c := range p.unmappedRequiredColumns() {
		errs = append(errs, fmt.Errorf("column %q of table %q is NOT NULL, has no default and is not mapped, so inserts would fail: set write: update if the application inserts the rows; otherwise %s, or compute it with sql",
			c.name, p.table.Name, hintColumn(p, &c)))
	}
	return errs
}

// hintColumn says how to map a column that every new row needs.
func hintColumn(p *plan, c *columnInfo) string {
	const advice = "map the column to a value in Redis"
	typ := parseType(p.server.facts().types, c.typ)
	name := typ.nearestType().String()
	if strings.Contains(name, ",") { // inside YAML braces, an unquoted comma would end the value
		name = strconv.Quote(name)
	}
	switch {
	case !typ.hasDate() && p.table.Write == Insert:
		return advice + " or to a constant with {type: " + name + ", constant: VALUE}"
	case !typ.hasDate():
		return advice + " or to a constant with {type: " + name + ", constant: VALUE, merge: first}"
	case p.table.Write == Insert:
		return advice + " or to the current time with {type: " + typ.kind.String() + ", default: now}"
	}
	return advice + " or to the current time with {type: " + typ.kind.String() + ", default: now, merge: first} (omit merge to update it on every write)"
}

// checkIndexes checks that a mirror has a unique index with exactly the key's columns. Without one, its upsert fails,
// or inserts a duplicate on MySQL and MariaDB. Other mappings look up their rows, so they only get a warning.
func checkIndexes(p *plan) error {
	t := p.table
	key := columnNames(p.table.Key)
	if !t.IsMirror() || len(p.keyIndexColumns()) == len(key) {
		return nil
	}
	primary := "no primary key"
	if len(p.primary) > 0 {
		primary = "the primary key (" + strings.Join(p.primary, ", ") + ")"
	}
	return fmt.Errorf("table %q has %s, but the mapping's key (%s) must match the primary key or a unique index exactly, or updates can fail or insert duplicate rows: add a unique index on the key, or set write: update if the application owns the rows",
		t.Name, primary, strings.Join(key, ", "))
}
