package dialect

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/lockkeeper/lockkeeper/flush/internal/value"
)

// This file finds columns that may receive times in the wrong zone. Two settings matter, and both default to UTC:
//
//	zone       how to read a time from Redis that has no offset, such as "2026-01-02 09:30:00"
//	stored_in  how to write a time to a column whose type has no zone, such as DATETIME

// describeZone returns a warning if column i may use a different time zone than the application, or "".
func (p *plan) describeZone(i int) string {
	if !p.mayNeedZoneSetting(i) {
		return ""
	}

	typeLacksZone := !p.codecs[i].storesInstants
	switch {
	case typeLacksZone:
		return fmt.Sprintf("receives times in UTC, but the database's time zone is %s: "+
			"if the application stores local times there, set their time zone in the mapping, "+
			"such as stored_in: Asia/Shanghai; otherwise set stored_in: UTC", p.localZone.name)
	case p.columns[i].AssumesUTC:
		return fmt.Sprintf("treats times without a zone as UTC, but the database's time zone is %s: "+
			"if Redis holds local times, set their time zone in the mapping, "+
			"such as zone: Asia/Shanghai; otherwise set zone: UTC", p.localZone.name)
	}
	return ""
}

// mayNeedZoneSetting reports whether column i is a timestamp without stored_in, in a database that uses local time.
func (p *plan) mayNeedZoneSetting(i int) bool {
	c := &p.columns[i]
	usesLocalTime := p.localZone.name != ""
	return usesLocalTime && c.Type.Kind == value.Timestamp && !c.NamesStoredZone
}

// CheckZones returns an error for each column that gets the current time, and sets zone where it needs stored_in. The
// user evidently wants local time there, but would get UTC.
func (db *DB) CheckZones(ctx context.Context, q Queryer, t *Table) error {
	p, err := db.currentPlan(ctx, q, t)
	if err != nil {
		return err
	}

	var errs []error
	for i, c := range p.columns {
		if p.mistakesZoneForStoredIn(i) {
			errs = append(errs, fmt.Errorf("column %q of table %q would receive the current time in UTC, "+
				"because zone only applies to times read from Redis: "+
				"set stored_in: %s to store local time, or stored_in: UTC to keep UTC",
				c.Name, t.Name, c.IneffectiveZone))
		}
	}
	return errors.Join(errs...)
}

// mistakesZoneForStoredIn reports whether the mapping sets zone for column i, where only stored_in would take effect.
func (p *plan) mistakesZoneForStoredIn(i int) bool {
	codec := &p.codecs[i]
	setsIneffectiveZone := p.columns[i].IneffectiveZone != ""
	typeLacksZone := codec.column != nil && !codec.storesInstants
	return setsIneffectiveZone && typeLacksZone && p.mayNeedZoneSetting(i)
}

// Losses returns a warning for each parameter with StoredIn that a statement may interpret in the wrong time zone.
func (s *Statements) Losses(ctx context.Context, q Queryer) (losses []string, err error) {
	for n, stmt := range s.parsed {
		for i, param := range s.params {
			if param.StoredIn == nil || !slices.Contains(stmt.Params, i) {
				continue
			}
			columnOrFunction, err := s.db.server.findSessionZoneUse(ctx, q, stmt)
			if err != nil {
				return nil, err
			}
			if columnOrFunction == "" {
				continue
			}

			loss := fmt.Sprintf("statement %d of sql receives :%s as a local time in %s, "+
				"but %s interprets it in the statement's time zone: "+
				"if the value is used there, remove its stored_in",
				n+1, param.Name, param.StoredIn, columnOrFunction)
			losses = append(losses, loss)
		}
	}
	return losses, nil
}
