package flush

import (
	"slices"
	"strings"

	"github.com/lockkeeper/lockkeeper/flush/internal/dialect"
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

// describeOvertaking returns the finding for a mapping whose route r has MayOvertake.
func (m *Mapping) describeOvertaking(r *route.Route) flushstate.Finding {
	// A mirror or a counter usually finds rows that the application has inserted, so it is no evidence of a mistake.
	createsRows := func(other *route.Route) bool { return other.Take && !other.TableUse.Accumulates }
	isWarning := slices.ContainsFunc(r.MayOvertake, createsRows)
	names := strings.Join(r.MayOvertake.Names(), ", ")

	after := strings.Join(slices.Concat(m.After, r.MayOvertake.Names(), r.MayStrand.Names()), ", ")
	remedy := "set after: [" + after + "], which causes frequent scans, and lets entries expire while they wait"
	for _, other := range r.MayOvertake {
		if other.Reader() == r.Reader() {
			remedy = "give " + other.Name + " its own Redis key, and " + remedy
		} else if slices.Contains(other.After, r) {
			remedy = "remove after from " + other.Name + ", and " + remedy
		}
	}
	losesRows := func(other *route.Route) bool { return other.TableUse.InsertsAny(r.TableUse.Deleted) }
	switch {
	case slices.ContainsFunc(r.MayOvertake, losesRows):
		remedy = "put both kinds of event into one list, or one hash field per row; or, if a deleted row is never inserted again, " + remedy
	case r.TableUse.IsPlainUpdate:
		remedy = "replace sql with write: update, which waits for the row; or " + remedy
	}
	if isWarning {
		remedy += "; if your application inserts the rows first, run doctor with --ignore " +
			flushstate.FormatCode(flushstate.CodeOrder, r.Name, "")
	} else {
		remedy = "unless your application inserts the rows first, " + remedy
	}

	return flushstate.Finding{
		Code:        flushstate.CodeOrder,
		IsWarning:   isWarning,
		Problem:     "its sql can run before " + names + " has inserted the row that it needs",
		Consequence: "the entry is consumed without seeing that row",
		Remedy:      remedy,
	}
}
