package draft

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/lockkeeper/lockkeeper/flush/internal/value"
)

// doubtKey says what the rows have against the key that the names point to, or returns "".
func (d *draft) doubtKey(ctx context.Context, choice keyChoice, all []keyChoice) string {
	if areChosenByUser(choice.columns...) {
		return ""
	}
	own, id := d.compare(ctx, choice.columns...), choice.columns[0]
	isNumbered := d.isNumbered(choice.columns...)
	if isNumbered || len(choice.columns) == 1 && d.isOwnID(id.name) && id.from.origin <= ofName {
		if rival := d.findRival(ctx, id, own); rival != "" {
			return fmt.Sprintf("has ids of its own in %s, so %s may be meant instead for the parts", show(id.name), show(rival))
		}
	}
	findsRows := func(other keyChoice) bool {
		return other.index >= 0 && !d.isNumbered(other.columns...) && len(other.columns) >= len(choice.columns) && d.compare(ctx, other.columns...).found > 0
	}
	switch {
	case own.found == 0 && slices.ContainsFunc(all[:min(len(all), maxOffers)], findsRows):
		return "has rows only in other columns than the names point to, for the parts"
	case isNumbered && (d.isOwnID(id.name) || d.As == Queue) && own.found < max(own.missing, 1) && d.hasMoreRows(ctx, choice.columns, 0):
		return fmt.Sprintf("numbers %s by itself, and lacks most of the rows for the parts", show(id.name))
	}
	return ""
}

// findRival returns another column that may have the ids for which the primary key has found some rows, or "". Small
// numbers find rows by chance, so a unique number is always one. Any column but a count is one if it lacks hardly more
// of the ids, or is too slow to tell. One that both lacks and repeats ids is none if the primary key has them all.
func (d *draft) findRival(ctx context.Context, id column, own comparison) string {
	for _, c := range slices.Backward(d.allColumns()) {
		t, fits := d.typeFor(id.from, c, true)
		if !fits || c.Name == id.name || d.isNamedByField(c) {
			continue
		}
		other := column{name: c.Name, typ: t, from: id.from}
		mayHaveIDs := (c.Type.Kind.IsNumber() || c.Type.Kind == value.Text && c.IsRequired) && !d.isForAmounts(c)
		switch {
		case !d.isInIndex(c) && mayHaveIDs && own.missing == 0 && d.compare(ctx, other).missing > 0 && d.countAmbiguous(ctx, other) > 0:
		case d.isInIndex(c) && c.Type.Kind.IsNumber(),
			ownerOf(c.Name) != "" && 2*d.compare(ctx, other).found >= own.found,
			mayHaveIDs && own.found > 0 && d.compare(ctx, other).missing <= own.missing+own.found/4:
			return c.Name
		}
	}
	return ""
}

// areChosenByUser reports whether the user has named a part after each of the columns.
func areChosenByUser(columns ...column) bool {
	return !slices.ContainsFunc(columns, func(c column) bool { return c.from == nil || !c.from.isNamed || fold(c.from.name) != fold(c.name) })
}

// checkParts refuses to give a column a part of a name that may not be its whole value, or the id of something else.
func (d *draft) checkParts(ctx context.Context) *refusal {
	for _, list := range [][]column{d.key, d.columns} {
		for i, c := range list {
			if c.from == nil || c.from.origin > ofName || areChosenByUser(c) {
				continue
			}
			if cause := d.doubtPart(ctx, c); cause != nil {
				list[i].merge = blank
				return cause.offering(d.Options, show(c.name)+" gets only "+show(c.from.values[0]), d.namingParts(slices.Concat(d.key, d.columns)))
			}
		}
	}
	return d.checkOrder(ctx)
}

// checkOrder refuses a key that finds no row, although it would if two of its parts changed places.
func (d *draft) checkOrder(ctx context.Context) *refusal {
	for i, a := range d.key {
		for j, b := range d.key[:i] {
			swapped := slices.Clone(d.key)
			swapped[i].from, swapped[j].from = b.from, a.from
			if d.stored.found == 0 && areChosenByUser(a, b) && d.compare(ctx, swapped...).found > 0 {
				d.key[i].merge, d.key[j].merge = blank, blank
				return refuse("the sample has rows only if %s and %s change places: check their order in the pattern", show(b.name), show(a.name))
			}
		}
	}
	return nil
}

// findsForeignRows reports whether a column begins the key, and most of its ids have rows that are not their entries.
// That is to be expected only of what waits to be taken, and of a new day.
func (d *draft) findsForeignRows(ctx context.Context, c column) bool {
	mayBeNew := d.takes() || slices.ContainsFunc(d.parts, (*piece).isCalendar)
	isParent := len(d.key) > 1 && c == d.key[0]
	return isParent && !mayBeNew && d.stored.found < d.stored.missing && d.stored.found < d.compare(ctx, c).found
}

// doubtPart returns nil if nothing speaks against a part, or if the column has some of its values already.
func (d *draft) doubtPart(ctx context.Context, c column) *refusal {
	if d.findsForeignRows(ctx, c) {
		return refuse("the column %s has ids such as %s, but their rows lack most entries of the sample: these may be the ids of something else, which a statement has to look up", show(c.name), show(c.from.values[0]))
	}
	p, owners := c.from, d.compareOwners(ctx, c)
	isCut := c.typ.Kind == value.Text && len(words(p.prefix)) > 0 && !p.isCalendar()
	if !isCut && (owners.found > 0 || owners.missing == 0) || d.compare(ctx, c).found > 0 {
		return nil
	}
	if !isCut {
		return refuse("neither the column %s nor the table that it refers to has any id of the sample, such as %s: a statement may have to look it up", show(c.name), show(p.values[0]))
	}
	cause := refuse("no row has a part such as %s in the column %s, which may need the whole %s", show(p.values[0]), show(c.name), show(p.prefix+p.values[0]))
	if i := slices.Index(d.parts, p); p.origin == ofKey && strings.Contains(d.keys.Literals[i], ":") {
		literals := slices.Clone(d.keys.Literals)
		literals[i] = strings.TrimSuffix(literals[i], p.prefix)
		cause.offering(d.Options, show(c.name)+" gets "+show(p.prefix+p.values[0]), func(o *Options) { o.Keys = globOf(strings.Join(literals, wildcard)) })
	}
	return cause
}
