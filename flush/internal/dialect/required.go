package dialect

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"slices"

	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
	"github.com/lockkeeper/lockkeeper/flush/internal/usersql"
	"github.com/lockkeeper/lockkeeper/internal/setting"
)

// checkRequiredSettings asks for the settings whose default would be a guess for this table. Each error has the
// setting.Place of the missing setting. Workers don't probe every mapping, so writes check this too.
func (p *plan) checkRequiredSettings() error {
	errs := []error{p.requireWrite()}
	for i, c := range p.columns {
		if !p.localZone.isUTC() && p.storesUTCByDefault(i) {
			errs = append(errs, askForStoredIn(c.Name, c.Name, p.localZone))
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
		"or write: upsert to insert a row for each unknown or deleted ID", p.dbColumns[i].name)})
}

// randomIDCall matches a call such as gen_random_uuid(), uuid_generate_v4(), sys_guid() or randomblob(16).
var randomIDCall = regexp.MustCompile(`(?i)(uuid|guid|ulid|random)\w*\(`)

// storesUTCByDefault reports whether column i gets times in UTC only because the mapping names no zone for it.
func (p *plan) storesUTCByDefault(i int) bool {
	codec := &p.codecs[i]
	holdsTimes := codec.enforced.hasDate() || codec.enforced.family == timeOfDayFamily
	return defaultsToUTC(p.columns[i]) && holdsTimes && !codec.storesInstants
}

// requireStoredIn asks for the zone of the times that a statement seems to write to a DATETIME. PostgreSQL needs no such
// check, because it converts a parameter to the application's zone.
func (b *mysqlBinding) requireStoredIn(ctx context.Context, q Queryer, stmt *usersql.Statement) error {
	var names []string
	for i, param := range b.user.params {
		if defaultsToUTC(param) && slices.Contains(stmt.Params, i) {
			names = append(names, param.Name)
		}
	}
	if len(names) == 0 || stmt.Has("CONVERT_TZ") {
		return nil
	}

	zone, err := b.readZone(ctx, q)
	if err != nil || zone.isUTC() || utcName.MatchString(zone.name) {
		return err
	}
	writtenTables, _ := findTables(stmt)
	column, err := findUsedColumn(ctx, q, stmt, writtenTables, "datetime")
	if column == "" {
		return err
	}
	if zoneUse, err := b.findSessionZoneUse(ctx, q, stmt); err != nil || zoneUse != "" {
		return err // StoredIn would shift such a statement's times
	}

	return errors.Join(lists.Map(names, func(name string) error { return askForStoredIn(name, column, zone) })...)
}

// askForStoredIn returns the error for a mapping's column or parameter that is written to a column without a zone.
func askForStoredIn(name, column string, zone localZone) error {
	at := setting.OfColumn(name, "stored_in")
	at.IsMissing = true
	return at.Wrap(schemaError{fmt.Errorf("column %q has no time zone, and the database's is %s, so %s needs stored_in: "+
		"name the application's zone if it stores local times, as in stored_in: Asia/Shanghai, "+
		"or set stored_in: UTC if it stores UTC", column, zone.name, name)})
}
