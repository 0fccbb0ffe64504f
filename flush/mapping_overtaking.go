package flush

import (
	"slices"
	"strings"

	"github.com/lockkeeper/lockkeeper/flush/internal/dialect"
	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
	"github.com/lockkeeper/lockkeeper/internal/flushstate"
)

// setOvertaking finds the mappings whose rows the SQL of a take mapping seems to need, but doesn't wait for.
func setOvertaking(routes route.Routes, mappings []Mapping) {
	for i, r := range routes {
		r.TableUse = dialect.FindTableUse(r.SQL, mappings[i].columnNames())
		if r.InsertsRows() {
			r.TableUse = r.Table.Use()
		}
		r.KeyedUpdate = mappings[i].keyedUpdate()
	}

	for _, r := range routes {
		if !r.Take || len(r.TableUse.Needed) == 0 {
			continue
		}
		r.MayOvertake = routes.Filter(func(other *route.Route) bool {
			deletesFirst := slices.Contains(other.After, r) && other.TableUse.InsertsAny(r.TableUse.Deleted)
			return other.TableUse.InsertsAny(r.TableUse.Needed) && !slices.Contains(r.After, other) && !deletesFirst
		})
		r.MayStrand = routes.Filter(func(other *route.Route) bool {
			parksUpdates := !other.IsCustom() && !other.InsertsRows() && !other.DropsWithoutRow
			formsCycle := slices.Contains(other.After, r) || other.Reader() == r.Reader()
			if !parksUpdates || formsCycle || slices.Contains(r.After, other) {
				return false
			}
			updated := other.Table.Use()
			return updated.InsertsAny(r.TableUse.Deleted) // Use lists the table as inserted
		})
	}
}

// keyedUpdate returns the mapping's route.Route.KeyedUpdate. With a path, an entry has several rows.
func (m *Mapping) keyedUpdate() *dialect.TableName {
	update := dialect.FindTableUse(m.SQL, m.columnNames()).Update
	if update == nil || m.each().Path != "" {
		return nil
	}
	return &update.Table
}

// findOvertaken returns those of r.MayOvertake for which r doesn't wait by itself, as a keyed update does for its row.
func findOvertaken(r *route.Route, hasUniqueKey bool) route.Routes {
	if r.KeyedUpdate == nil || !hasUniqueKey {
		return r.MayOvertake
	}
	otherTables := lists.Filter(r.TableUse.Needed, func(t dialect.TableName) bool { return t != *r.KeyedUpdate })
	return r.MayOvertake.Filter(func(other *route.Route) bool {
		return !r.AwaitsInsertsOf(other) || other.TableUse.InsertsAny(otherTables)
	})
}

// createsRows reports whether r is the likely source of its table's rows. A mirror or a counter usually finds rows that
// the application has inserted.
func createsRows(r *route.Route) bool { return r.Take && !r.TableUse.Accumulates }

// describeEarlyUpdates returns a finding if a keyed update drops the entries that reach Redis before their insert. Only
// the user knows whether the application can queue them in that order.
func describeEarlyUpdates(r *route.Route) []flushstate.Finding {
	inserters := r.MayOvertake.Filter(createsRows)
	if len(inserters) == 0 || r.ParksWithoutRow {
		return nil
	}
	return []flushstate.Finding{{
		Code:        flushstate.CodeOrder,
		IsWarning:   true,
		Problem:     "its update waits only for the entries of " + strings.Join(inserters.Names(), ", ") + " that are already in Redis",
		Consequence: "an update that arrives before its insert is dropped",
		Remedy: "set no_row: park to keep updates whose row is missing; if your application always queues the insert first, " +
			"run doctor with --ignore " + flushstate.FormatCode(flushstate.CodeOrder, r.Name, ""),
	}}
}

// describeOvertaking returns a finding if the mapping's route r can overtake another.
func (m *Mapping) describeOvertaking(r *route.Route, hasUniqueKey bool) []flushstate.Finding {
	overtaken := findOvertaken(r, hasUniqueKey)
	if len(overtaken) == 0 {
		return describeEarlyUpdates(r)
	}

	isWarning := slices.ContainsFunc(overtaken, createsRows)
	names := strings.Join(overtaken.Names(), ", ")

	after := strings.Join(slices.Concat(m.After, overtaken.Names(), r.MayStrand.Names()), ", ")
	remedy := "set after: [" + after + "], which causes frequent scans, and lets entries expire while they wait"
	for _, other := range overtaken {
		if other.Reader() == r.Reader() {
			remedy = "give " + other.Name + " its own Redis key, and " + remedy
		} else if slices.Contains(other.After, r) {
			remedy = "remove after from " + other.Name + ", and " + remedy
		}
	}
	losesRows := func(other *route.Route) bool { return other.TableUse.InsertsAny(r.TableUse.Deleted) }
	switch {
	case slices.ContainsFunc(overtaken, losesRows):
		remedy = "put both kinds of event into one list, or one hash field per row; or, if a deleted row is never inserted again, " + remedy
	case r.KeyedUpdate != nil && !hasUniqueKey:
		remedy = "name the row by a unique key, so that the update waits for it; or " + remedy
	case r.KeyedUpdate != nil && !r.ParksWithoutRow && len(r.TableUse.Needed) == 1 && !overtaken.Takes():
		remedy = "set no_row: park, which waits for the row, and parks the entry if it stays missing; or " + remedy
	}
	if isWarning {
		remedy += "; if your application inserts the rows first, run doctor with --ignore " +
			flushstate.FormatCode(flushstate.CodeOrder, r.Name, "")
	} else {
		remedy = "unless your application inserts the rows first, " + remedy
	}

	return []flushstate.Finding{{
		Code:        flushstate.CodeOrder,
		IsWarning:   isWarning,
		Problem:     "its sql can run before " + names + " has inserted the row that it needs",
		Consequence: "the entry is consumed without seeing that row",
		Remedy:      remedy,
	}}
}
