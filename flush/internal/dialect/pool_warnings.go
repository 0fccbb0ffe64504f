package dialect

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/value"
)

// A Go program supplies its own pool and dialect, and some of its choices give wrong data without an error. Unlike
// Losses and SideEffects, these warnings are logged unasked, so each needs evidence that the job is affected.

// A PoolInfo describes how a program has opened its pool. The zero value causes no warnings.
type PoolInfo struct {
	dialectWarning string         // "" unless the server is of another kind than the dialect
	textWarning    string         // "" unless the connection can't carry every character
	driverZone     *time.Location // how the driver interprets times without a zone; nil if it doesn't parse them
}

// ReadPoolInfo inspects one of the pool's connections.
func (db *DB) ReadPoolInfo(ctx context.Context, q Queryer) (PoolInfo, error) {
	return db.server.readPoolInfo(ctx, q)
}

// Warnings returns the problems with the pool that affect any of these tables.
func (info PoolInfo) Warnings(tables []*Table) []string {
	var found []string
	if info.dialectWarning != "" {
		found = append(found, info.dialectWarning)
	}
	if info.textWarning != "" && slices.ContainsFunc(tables, hasText) {
		found = append(found, info.textWarning)
	}
	return found
}

func hasText(t *Table) bool {
	return slices.ContainsFunc(slices.Concat(t.Key, t.Columns), func(c Column) bool {
		return c.Type.Kind == value.Text || c.Type.Kind == value.JSON
	})
}

// ZoneWarnings returns a warning for each column that receives UTC times, although the driver reads local ones.
func (db *DB) ZoneWarnings(ctx context.Context, q Queryer, t *Table, info PoolInfo) ([]string, error) {
	evidence := info.describeLocalTime()
	if evidence == "" || !slices.ContainsFunc(slices.Concat(t.Key, t.Columns), defaultsToUTC) {
		return nil, nil
	}
	p, err := db.currentPlan(ctx, q, t)
	if err != nil {
		return nil, err
	}
	if !p.localZone.isUTC() {
		return nil, nil // StoredIn is required
	}

	var found warnings
	for i, c := range p.columns {
		if p.storesUTCByDefault(i) {
			found.addf("column %q of table %q receives times in UTC, but %s: %s", c.Name, t.Name, evidence, storedInHint)
		}
	}
	return found, nil
}

// ZoneWarnings returns a warning for each parameter that is sent in UTC, although the driver reads local times.
func (s *Statements) ZoneWarnings(ctx context.Context, q Queryer, info PoolInfo) ([]string, error) {
	evidence := info.describeLocalTime()
	if evidence == "" {
		return nil, nil
	}

	var found warnings
	for n, stmt := range s.parsed {
		zoneUse, err := s.db.server.findSessionZoneUse(ctx, q, stmt)
		if err != nil {
			return nil, err
		}
		if zoneUse != "" {
			continue // StoredIn would shift such a statement's times
		}
		for i, param := range s.params {
			if defaultsToUTC(param) && slices.Contains(stmt.Params, i) {
				found.addf("statement %d receives :%s in UTC, but %s: %s", n+1, param.Name, evidence, storedInHint)
			}
		}
	}
	return found, nil
}

const storedInHint = `set Column.StoredIn to the time zone of the stored values, such as "Asia/Shanghai", ` +
	`or to "UTC" if this is intended`

func defaultsToUTC(c Column) bool { return c.Type.Kind == value.Timestamp && !c.NamesStoredZone }

// describeLocalTime returns the reason to believe that the application reads local times, or "".
func (info PoolInfo) describeLocalTime() string {
	if info.driverZone == nil || isAlwaysUTC(info.driverZone) {
		return ""
	}
	return fmt.Sprintf("the driver reads them as local times (loc=%s)", info.driverZone)
}

// isAlwaysUTC reports whether a zone has no offset in either January or July of this year.
func isAlwaysUTC(zone *time.Location) bool {
	january := time.Date(time.Now().Year(), time.January, 1, 0, 0, 0, 0, zone)
	_, januaryOffset := january.Zone()
	_, julyOffset := january.AddDate(0, 6, 0).Zone()
	return januaryOffset == 0 && julyOffset == 0
}
