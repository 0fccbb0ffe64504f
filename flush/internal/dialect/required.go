package dialect

import (
	"errors"
	"fmt"
	"regexp"
	"slices"

	"github.com/lockkeeper/lockkeeper/flush/internal/usersql"
	"github.com/lockkeeper/lockkeeper/flush/internal/value"
	"github.com/lockkeeper/lockkeeper/internal/setting"
)

// checkRequiredSettings asks for the settings whose default would be a guess for this table. Each error has the
// setting.Place of the missing setting. Workers don't probe every mapping, so writes check this too.
func (p *plan) checkRequiredSettings() error {
	errs := []error{p.requireWrite()}
	for i, c := range p.columns {
		if !p.localZone.isUTC() && p.storesUTCByDefault(i) {
			at := setting.OfColumn(c.Name, "stored_in")
			at.IsMissing = true
			errs = append(errs, at.Wrap(askForStoredIn(fmt.Sprintf("column %q", c.Name), p.localZone)))
		}
	}
	return errors.Join(errs...)
}

// requireWrite keeps a late view from inserting a deleted article, and a crawler from taking the next article's ID.
func (p *plan) requireWrite() error {
	if !p.table.AssumesUpsert {
		return nil
	}
	i := slices.IndexFunc(p.dbColumns, func(c columnInfo) bool {
		return p.hasColumn(p.table.Key, c.name) && (p.isAutoIncrement(c) || randomIDCall.MatchString(c.defaultSQL))
	})
	if i < 0 {
		return nil
	}
	return setting.Missing("write").Wrap(schemaError{fmt.Errorf("the table generates its key %q, so the mapping needs write: "+
		"set write: update if the application inserts the rows, "+
		"or write: upsert (the former default) to insert a row for each unknown or deleted ID", p.dbColumns[i].name)})
}

// randomIDCall matches a call such as gen_random_uuid(), uuid_generate_v4(), sys_guid() or randomblob(16).
var randomIDCall = regexp.MustCompile(`(?i)(uuid|guid|ulid|random)\w*\(`)

// storesUTCByDefault reports whether column i gets times in UTC only because the mapping names no zone for it.
func (p *plan) storesUTCByDefault(i int) bool {
	codec := &p.codecs[i]
	holdsTimes := codec.enforced.hasDate() || codec.enforced.family == timeOfDayFamily
	return defaultsToUTC(p.columns[i]) && holdsTimes && !codec.storesInstants
}

// usesUTCByDefault reports whether the statement has a timestamp parameter for which the mapping names no zone.
func (s *Statements) usesUTCByDefault(stmt *usersql.Statement) bool {
	return slices.ContainsFunc(stmt.Params, func(i int) bool { return defaultsToUTC(s.params[i]) })
}

// askForStoredIn returns an error for each of the given parameters that is a timestamp without a zone.
func (s *Statements) askForStoredIn(indexes []int, zone localZone) error {
	var errs []error
	for i, param := range s.params {
		if defaultsToUTC(param) && slices.Contains(indexes, i) {
			errs = append(errs, askForStoredIn("the column for :"+param.Name, zone))
		}
	}
	return errors.Join(errs...)
}

func askForStoredIn(column string, zone localZone) error {
	example := zone.name
	if _, err := value.LoadZone(example); err != nil { // such as SYSTEM or +08:00
		example = "Asia/Shanghai"
	}
	return schemaError{fmt.Errorf("%s has no time zone, and the database's is %s, so it needs stored_in: "+
		"name the application's zone if it stores local times, as in stored_in: %s, "+
		"or set stored_in: UTC (the former default) if it stores UTC", column, zone.describe(), example)}
}
