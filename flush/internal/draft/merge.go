package draft

import (
	"context"
	"slices"
	"strings"

	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
	"github.com/lockkeeper/lockkeeper/flush/internal/value"
)

// mergeReplace says in a file what the zero Merge does.
const mergeReplace value.Merge = "replace"

const onlyChanges = "check that the key finds the right rows, and that Redis has whole numbers and not only their latest changes"

// isMoment reports whether a column gets a time, also as a number.
func (c column) isMoment() bool {
	return c.typ.Kind == value.Timestamp || c.typ.Kind.IsNumber() && c.from != nil && c.from.areTimes()
}

// hasAmounts reports whether a column gets numbers of a value that are neither ids nor times.
func (c column) hasAmounts() bool {
	return value.MayBeTotal(c.name, c.typ) && (c.from == nil || c.from.origin >= ofValue && c.from.origin != ofElement && !c.from.areTimes())
}

// neverFalls reports whether a column is named for a count that only grows, or for the last time of something.
func (c column) neverFalls() bool {
	if c.isMoment() {
		return hasAny(stems("last seen updated"), stems(c.name))
	}
	name := without(stems(c.name), plainSuffixes)
	return len(name) == 1 && slices.Contains(neverFalling, name[0]) && !slices.ContainsFunc(c.from.values, func(v string) bool { return strings.HasPrefix(v, "-") })
}

// storedNumbers say how the numbers of the sample compare with those in the rows.
type storedNumbers struct {
	byColumn map[string]*value.Lowering
	ahead    map[string]int // how many rows were compared, for a column in which Redis is ahead of each

	isUnbroken bool // the keys do not expire, and a count that only grows shows that none has started again
}

func compareNumbers(ctx context.Context, f facts, key rowKey, columns []column) storedNumbers {
	s := storedNumbers{byColumn: make(map[string]*value.Lowering), ahead: make(map[string]int)}
	for _, c := range keep(columns, func(c column) bool { return f.table != nil && c.from != nil && c.hasAmounts() }) {
		list, _ := f.table.lookUp(ctx, f.entries, key.columns, c)
		list = keep(list, func(row sampleRow) bool { return row.stored != nil })
		lowering, place := &value.Lowering{Column: c.name}, len(key.columns)
		for _, row := range list {
			lowering.Compare(row.name, row.stored[place], row.cells[place])
		}
		s.byColumn[c.name] = lowering
		if !lowering.IsAny() && every(list, func(row sampleRow) bool { return value.Spell(row.stored[place]) != value.Spell(row.cells[place]) }) {
			s.ahead[c.name] = len(list)
			s.isUnbroken = s.isUnbroken || c.neverFalls() && !f.expires()
		}
	}
	return s
}

// askForMeaning returns a refusal if numbers without a meaning would lower stored ones.
func askForMeaning(f facts, s storedNumbers) *refusal {
	if f.As != "" || f.table == nil {
		return nil
	}
	for _, c := range f.table.columns {
		if lowering := s.byColumn[c.Name]; lowering.IsAny() {
			return refuse("%s\ninit prints no file until you say what these numbers are", lowering).offeringMeanings(f.Options, Increments, Totals, Copy)
		}
	}
	return nil
}

// proposeMerge lists the ways in which the value of a column and the stored one can become one.
func proposeMerge(f facts, key rowKey, source option[column], s storedNumbers) choice[column] {
	c := source.value
	with := func(merge value.Merge, e evidence, when string) option[column] {
		c.merge = merge
		return option[column]{c, e, when}
	}
	isOutOfOrder := slices.ContainsFunc(key.leavesOut(f.parts), func(p *piece) bool { return p.isCalendar() || c.isMoment() })
	lowering := s.byColumn[c.name]
	switch {
	case key.appends():
	case c.isMoment() && c.neverFalls() && f.As != "" && f.As != Copy:
		source = with(value.Max, evidence{isNamed: true}, "an earlier time leaves the row as it is")
	case c.isMoment() && isOutOfOrder && !key.isUnknown:
		return choice[column]{
			[]option[column]{with(value.Max, evidence{}, "the latest time stays"), with("", evidence{}, "any of the times will do")},
			"several keys can set the " + show(c.name) + " of one row, and an older one may be written last",
		}
	case !c.hasAmounts() && f.table != nil && c.from.origin == ofFields && (f.As == Increments || f.As == Totals):
		other := only(c, evidence{}, "no count, so it may be an old copy of the row, which it would overwrite")
		if f.losesFields() || len(s.byColumn) == 0 {
			other.question = "can't tell whether the column " + show(c.name) + " gets a value that is no count"
		}
		return other
	case !c.hasAmounts():
	case f.As == Totals, f.As == "" && key.found > 0 && (isNamedAsCount(c.name) || f.expires()):
		return proposeMergeOfTotal(c, s, with)
	case f.As.takes():
		return proposeMergeOfTaken(f, key, c, lowering, with)
	case lowering.IsMost():
		return choice[column]{
			[]option[column]{with(mergeReplace, evidence{}, "Redis is right"), with(value.Max, evidence{}, "the larger number stays")},
			lowering.String() + "; " + onlyChanges,
		}
	}
	return choice[column]{options: []option[column]{source}}
}

// A merger returns the option that a column has a merge.
type merger func(value.Merge, evidence, string) option[column]

// proposeMergeOfTotal has no safe default: max hides a fall, and without it a key that starts again resets the row.
func proposeMergeOfTotal(c column, s storedNumbers, with merger) choice[column] {
	areLikes := compareNames(c.name, "likes") > otherName // they surely can fall, so only a lost key speaks against replace
	options := []option[column]{
		with(mergeReplace, evidence{agreeing: s.ahead[c.name] * oneIf(s.isUnbroken && areLikes), byChance: 1}, "it can fall; a key that is lost and starts again resets the row"),
		with(value.Max, evidence{isNamed: c.neverFalls()}, "it only grows; the row survives a key that starts again at 1"),
	}
	if hasAny(slices.Concat(neverFalling, peaks), stems(c.name)) || s.byColumn[c.name].IsMost() {
		slices.Reverse(options)
	}
	question := "can't tell whether the total in " + show(c.name) + " can fall"
	if lowering := s.byColumn[c.name]; lowering.IsMost() {
		options[0].evidence, options[1].evidence, question = evidence{}, evidence{}, lowering.String()+"; "+onlyChanges
	}
	return choice[column]{options, question}
}

// proposeMergeOfTaken decides whether a number is added. The user has said so of increments, unless a value has several
// numbers, of which some may be prices or states. The entries of a queue replace a row, unless a number may be an amount.
func proposeMergeOfTaken(f facts, key rowKey, c column, lowering *value.Lowering, with merger) choice[column] {
	names := stems(c.name)
	if c.from != nil && c.from.origin == ofFields {
		names = append(names, stems(c.from.name)...)
	}
	isState := hasAny(slices.Concat(states, peaks), names) && !isNamedAsCount(c.name)
	isOnlyNumber := !f.isShare && (c.from == nil || c.from.origin == ofPayload)
	add := with(value.Add, evidence{isSaid: f.As == Increments && (isOnlyNumber || isNamedAsCount(c.name))}, "each number is added to the stored one")
	replace := with(mergeReplace, evidence{isSaid: f.As == Queue}, "the last number replaces the stored one")
	larger := with(value.Max, evidence{}, "the larger number stays")
	sharesRows := slices.ContainsFunc(listRows(f.entries, key.columns), func(row sampleRow) bool { return row.hasMoreEntries })
	isSummary := slices.ContainsFunc(key.columns, func(k column) bool { return k.typ.Kind == value.Date || hasAny(periods, stems(k.name)) })
	mayAddUp := f.As == Increments || isSummary || sharesRows || key.found > 0 || hasAny(stems("delta increment"), names)
	if !isState && (mayAddUp || f.table != nil && !key.isOwnID(f.table)) {
		replace.doubt = "it may be an amount"
	}
	if lowering.AreMostEqual() {
		add.doubt, isState = "Redis has the same number as most rows that were compared, which adding may double", true
	}
	options := []option[column]{replace, add, larger}
	switch {
	case f.keepsKeys(f.As):
		options = []option[column]{add}
	case hasAny(peaks, names):
		options = []option[column]{larger, replace, add}
	case !isState && mayAddUp:
		options = []option[column]{add, replace, larger}
	}
	return choice[column]{options, "can't tell whether the numbers for " + show(c.name) + " add up"}
}

// withMerges returns each option of a question once for each merge that it may have.
func withMerges(f facts, key rowKey, sources []option[column], s storedNumbers) (options []option[column]) {
	for _, source := range sources {
		merges := judge(proposeMerge(f, key, source, s)).options
		options = append(options, lists.Map(merges, func(o option[column]) option[column] {
			if o.when != source.when {
				o.when = strings.TrimPrefix(source.when+"; "+o.when, "; ")
			}
			return o
		})...)
	}
	return head(options, maxOffers)
}

// keepsKeys reports whether the keys are counters in the cache of a framework, which may fail on a missing key.
func (s selection) keepsKeys(as Meaning) bool {
	return as == Increments && s.source == rows.String && route.IsBehindFramework(s.keys.Pattern)
}
