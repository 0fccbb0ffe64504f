package meaning

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/lockkeeper/lockkeeper/flush/internal/batch"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
	"github.com/lockkeeper/lockkeeper/flush/internal/take"
	"github.com/lockkeeper/lockkeeper/flush/internal/value"
)

// A wrong field erases nothing in a new row, but a taken value has no other copy. Only the entries show such a field, and a
// queue is often empty when its worker starts. So the question stays open until the consumer meets the first entries.

// An evidence says where the consumer has met entries of a mapping with an open question.
type evidence struct {
	keys      []string
	taken     []batch.Row // that have left their keys, and are not written yet
	isPending bool        // no review has judged them yet
}

// maxEvidence is how many taken entries a reviewer keeps.
const maxEvidence = 500

// Inspect is a take.Inspector. It asks for a review as soon as a mapping with an open question has entries.
func (rv *Reviewer) Inspect(ctx context.Context, r *route.Route, keys []string, taken []batch.Row) take.Verdict {
	e, isOpen := rv.questions[r]
	if !isOpen {
		return take.GoOn
	}
	if !rv.evidence[r].isPending {
		if len(taken) == 0 {
			entries, hasOthers, err := rv.tables.Samples.ReadEntries(ctx, r, keys)
			switch {
			case err != nil || len(listEntries(r, entries)) > 0:
			case hasOthers || len(e.removed) == 0:
				return take.GoOn
			default: // an entry that came before the take would pass unseen
				return take.Skip
			}
		} else if len(listEntries(r, taken)) == 0 {
			return take.GoOn
		}
		rv.evidence[r] = evidence{keys, slices.Clone(taken[:min(len(taken), maxEvidence)]), true}
	}
	rv.seen = ""
	return take.Wait
}

// A sampledEntry is a row that an entry would get.
type sampledEntry struct {
	cells    []any
	unmapped []string // the fields and paths of the entry that no column takes
}

func listEntries(r *route.Route, list []batch.Row) (entries []sampledEntry) {
	for i := range list {
		var unmapped []string
		if it := list[i].Item; it != nil {
			for _, name := range r.Mapper.ListUnmapped(it) {
				unmapped = append(unmapped, strings.TrimPrefix(name, r.Mapper.Path+"."))
			}
		}
		for _, cells := range list[i].TableRows() {
			entries = append(entries, sampledEntry{cells, unmapped})
		}
	}
	return entries
}

// gatherEntries returns the entries that the consumer has met, and with searches also others.
func (rv *Reviewer) gatherEntries(ctx context.Context, r *route.Route, searches bool) ([]sampledEntry, error) {
	met := rv.evidence[r]
	met.isPending = false
	rv.evidence[r] = met
	keys := met.keys
	if searches || met.taken != nil {
		keys = slices.Concat(keys, rv.job.FindSomeKeys(ctx, r.Family[0], maxEvidence))
	}
	if len(keys) == 0 {
		return listEntries(r, met.taken), nil
	}
	found, _, err := rv.tables.Samples.ReadEntries(ctx, r, keys)
	return listEntries(r, slices.Concat(met.taken, found)), err
}

// judgeNewRows objects if entries lack a new field that has taken the place of another one, or that seems to be misspelt. Any
// other new field may be optional.
func (rv *Reviewer) judgeNewRows(ctx context.Context, r *route.Route, e edit, entries []sampledEntry) (all objection) {
	for _, f := range e.added {
		column := r.Mapper.Column(f.Place).Name
		lacking := slices.DeleteFunc(slices.Clone(entries), func(entry sampledEntry) bool {
			return !batch.IsSameCell(entry.cells[f.Place], f.Value)
		})
		isInNone := len(lacking) == len(entries)
		hasFormer := findUnmapped(lacking, func(name string) bool {
			return slices.ContainsFunc(e.removed, func(former string) bool { return strings.HasPrefix(former+".", name+".") })
		}) != ""
		meant := findUnmapped(lacking, func(name string) bool { return name != f.Field && (name == column || isMisspelt(f.Field, name)) })
		remedy := e.adviseField()
		switch {
		case isInNone && meant != "":
			remedy = fmt.Sprintf("if their field %s is meant, give the column that name as its field:", value.Show(meant))
		case len(e.removed) == 0, !hasFormer && (!isInNone || r.Mapper.LeavesUnmapped(f.Place)), rv.tables.Samples.IsNewColumn(ctx, r, f):
			continue
		}
		all = all.join(objection{id: "loses " + column + " " + f.Field, reason: describeLostValues(r, f, remedy)})
	}
	return all
}

func describeLostValues(r *route.Route, f rows.Fallback, remedy string) string {
	receiver := fmt.Sprintf("the column %s of the table %s", r.Mapper.Column(f.Place).Name, r.Table.Name)
	if r.IsCustom() {
		receiver = ":" + r.Mapper.Column(f.Place).Name + " in its statements"
	}
	return fmt.Sprintf("entries of %s lack the field %s, so %s would not get their values; %s", r.Mapper.Keys.Text, f.Field, receiver, remedy)
}

// findUnmapped returns the first unmapped name of some entries that matches, or "".
func findUnmapped(entries []sampledEntry, matches func(name string) bool) string {
	for _, entry := range entries {
		if i := slices.IndexFunc(entry.unmapped, matches); i >= 0 {
			return entry.unmapped[i]
		}
	}
	return ""
}

// isMisspelt reports whether two names differ by a slip of the pen: two letters are swapped, or one is missing or wrong, or a
// long name lacks two inner ones. Short names and numbers differ that little on purpose.
func isMisspelt(a, b string) bool {
	if len(a) > len(b) {
		a, b = b, a
	}
	size, hasSameEnds := len(b), a != "" && a[0] == b[0] && a[len(a)-1] == b[len(b)-1]
	for a != "" && a[0] == b[0] {
		a, b = a[1:], b[1:]
	}
	for a != "" && a[len(a)-1] == b[len(b)-1] {
		a, b = a[:len(a)-1], b[:len(b)-1]
	}
	switch {
	case size < 4, strings.ContainsAny(a+b, "0123456789"):
		return false
	case len(a) == len(b):
		return (len(a) == 1 && size > 4) || (len(a) == 2 && a[0] == b[1] && a[1] == b[0])
	}
	return a == "" && (len(b) == 1 || (len(b) == 2 && size > 5 && hasSameEnds))
}
