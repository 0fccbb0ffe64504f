package draft

import (
	"context"
	"maps"
	"regexp"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
	"github.com/lockkeeper/lockkeeper/flush/internal/value"
)

// A layout is one way to read the sample.
type layout struct {
	names  pattern // has a Pattern if each field or member is a row
	values pattern // has one if a value has several parts
	isJSON bool    // the fields are paths
	path   string  // of an array in the JSON whose elements are the rows
}

// chooseLayout returns the draft of the first layout that fits the table, or of a later one that finds more rows. If
// none fits, it returns a refusal with the best start for statements.
func (d *draft) chooseLayout(ctx context.Context) (*draft, error) {
	var best, start *draft
	var misfit *refusal // has the offers of all layouts, and the reason of the start or else of the first
	for _, l := range d.listLayouts() {
		trial := d.clone()
		trial.layout = l
		cause := trial.fill(ctx)
		switch {
		case cause == nil && (best == nil || trial.outranks(best)):
			best = trial
		case cause == nil:
		case best == nil && (cause.hasRows || cause.isChoice && !trial.lacksColumn):
			return trial, cause
		case misfit == nil:
			misfit = cause
		default:
			misfit.offers = append(misfit.offers, cause.offers...)
		}
		if trial.needsSQL && (start == nil || (trial.isJSON || !start.isJSON) && trial.countUsed() > start.countUsed()) {
			start, misfit.error = trial, cause.error
		}
	}
	if best == nil {
		return start, misfit
	}
	return best, nil
}

// countUsed returns how many parts and fields have a column.
func (d *draft) countUsed() int {
	return len(slices.DeleteFunc(slices.Concat(d.key, d.columns), func(c column) bool { return c.from == nil }))
}

// fill gives the draft its pieces and columns.
func (d *draft) fill(ctx context.Context) *refusal {
	if err := d.findPieces(ctx); err != nil {
		return err
	}
	if d.table == nil {
		d.createColumns()
		return nil
	}
	return d.matchColumns(ctx)
}

// outranks reports whether a draft is better than one whose layout was more likely.
func (d *draft) outranks(earlier *draft) bool {
	switch {
	case d.path != earlier.path && d.isJSON:
		return d.takesElements() && len(d.key)+len(d.columns) > len(earlier.key)+len(earlier.columns)
	case earlier.isJSON && !d.isJSON, d.source == rows.Hash && (d.names.Pattern == nil) != (earlier.names.Pattern == nil) && !earlier.takesOnlyWhole():
		return false
	case d.values.Pattern != nil && earlier.values.Pattern == nil && d.names == earlier.names:
		hasNumber := slices.ContainsFunc(d.columns, func(c column) bool { return c.from != nil && c.from.origin == ofValue && c.typ.Kind != value.Text })
		return hasNumber && d.Column == ""
	}
	return d.stored.found > 0 && earlier.stored.found == 0
}

// listLayouts returns the ways to read the sample, the most likely first. A new table takes the first.
func (d *draft) listLayouts() (layouts []layout) {
	for _, names := range d.listNamePatterns() {
		l := layout{names: names}
		payloads := d.listPayloads(names.Pattern != nil)
		if d.Column == "" && areObjects(payloads) {
			asJSON := layout{isJSON: true}
			if !d.hasMembers() {
				asJSON.names = names
			}
			layouts = append(layouts, asJSON)
		}
		for _, path := range d.listArrays(payloads) {
			layouts = append(layouts, layout{isJSON: true, path: path})
		}
		layouts = append(layouts, l)
		canSplit := d.source == rows.List || d.source == rows.Hash && names.Pattern != nil
		if literals := literalsBetweenParts(payloads); literals != nil && canSplit && !areObjects(payloads) {
			l.values = patternAround(literals, true)
			layouts = append(layouts, l)
		}
	}
	if d.table == nil {
		return layouts[:1]
	}
	return layouts
}

func (d *draft) hasMembers() bool { return d.source == rows.Set || d.source == rows.SortedSet }

// listNamePatterns returns the patterns that the fields or members may have. The zero value reads a key as a whole.
func (d *draft) listNamePatterns() (patterns []pattern) {
	switch {
	case d.each.Pattern != nil:
		return []pattern{d.each}
	case d.source != rows.Hash && !d.hasMembers():
		return []pattern{{}}
	case d.hasMembers() && d.table == nil && !d.keys.IsFixed() && !d.exceedsMirrorLimit() && (d.As == "" || d.As == Copy):
		return []pattern{{}}
	}
	names := d.listTexts(0)
	aroundIDs, aroundDigits := literalsAroundIDs(names, idOrWord), literalsAroundIDs(names, digits)
	for _, literals := range [][]string{aroundIDs, {"", ""}, literalsBetweenParts(names), aroundDigits} {
		if literals != nil && !slices.ContainsFunc(patterns, func(p pattern) bool { return slices.Equal(p.Literals, literals) }) {
			patterns = append(patterns, patternAround(literals, false))
		}
	}
	hasIDs := aroundIDs != nil || len(distinct(names)) > maxFields || aroundDigits != nil && strings.HasSuffix(aroundDigits[0], "-")
	switch {
	case d.hasMembers(), d.table == nil && (hasIDs || d.keys.IsFixed()):
		return patterns
	case hasIDs, d.keys.IsFixed():
		return append(patterns, pattern{})
	case d.table != nil && slices.ContainsFunc(names, func(name string) bool { return len(d.allColumns().named(name)) > 0 }):
		return []pattern{{}}
	}
	return slices.Insert(patterns, 0, pattern{})
}

// listTexts returns the names of the sample for 0, and its values for 1.
func (d *draft) listTexts(side int) (texts []string) {
	for _, k := range d.chosen {
		for pair := range slices.Chunk(k.Pairs, 2) {
			texts = append(texts, pair[side])
		}
	}
	return texts
}

// listPayloads returns the texts that a mapping can read as JSON, or by a pattern for values.
func (d *draft) listPayloads(isEach bool) []string {
	switch {
	case d.hasMembers() && isEach:
		return d.listTexts(0)
	case d.source == rows.String, d.source == rows.List && (d.takes() || d.table != nil), d.source == rows.Hash && isEach:
		return d.listTexts(1)
	}
	return nil
}

func (d *draft) exceedsMirrorLimit() bool {
	return slices.ContainsFunc(d.chosen, func(k Key) bool { return k.Size > mirrorLimit })
}

const uuidOrDay = `[0-9a-f]{8}(?:-[0-9a-f]{4}){3}-[0-9a-f]{12}|\d{4}-\d\d-\d\d`

var (
	idOrWord = regexp.MustCompile(uuidOrDay + `|[\pL\d.@+-]+`)
	digits   = regexp.MustCompile(uuidOrDay + `|\d+`)
	wholeID  = regexp.MustCompile(`^(?:\d+|\d{4}-\d\d-\d\d|[0-9a-f-]{36})$`)
)

// formOfName returns a name with a wildcard for each of the tokens that is an id, or "" if no pattern can have that form.
func formOfName(name string, tokens *regexp.Regexp) string {
	if len(name) > maxFieldBytes || !utf8.ValidString(name) || strings.Contains(name, wildcard) {
		return ""
	}
	form := tokens.ReplaceAllStringFunc(name, func(token string) string { return wholeID.ReplaceAllString(token, wildcard) })
	if form == name || strings.Contains(form, wildcard+wildcard) {
		return ""
	}
	return form
}

// literalsAroundIDs returns the text around the ids that most names have in common, as in post_7 or 7::42, or nil.
func literalsAroundIDs(names []string, tokens *regexp.Regexp) []string {
	counts := make(map[string]int)
	for _, name := range names {
		form := formOfName(name, tokens)
		counts[form]++
		if form != "" && counts[form] > len(names)/2 {
			return strings.Split(form, wildcard)
		}
	}
	return nil
}

// literalsBetweenParts returns the literals of texts that all have one separator equally often, as in ann|/home, or nil.
func literalsBetweenParts(texts []string) []string {
	for _, separator := range []string{"::", "|", "\t", ";", ",", "#", ":", "_"} {
		counts := slices.Compact(lists.Map(texts, func(text string) int { return strings.Count(text, separator) }))
		if len(counts) == 1 && counts[0] > 0 && counts[0] < maxParts {
			return slices.Concat([]string{""}, slices.Repeat([]string{separator}, counts[0]), []string{""})
		}
	}
	return nil
}

// splitByColumns returns a draft for each column that the names in Redis name, as article:7:views and article:7:likes
// or the fields 7:views and 7:likes do. Otherwise it returns d alone.
func (d *draft) splitByColumns() []*draft {
	if d.table == nil || d.Column != "" {
		return []*draft{d}
	}
	shares := d.splitKeys()
	if shares == nil && d.each.Pattern == nil && (d.source == rows.Hash || d.source == rows.SortedSet) {
		shares = d.splitNames()
	}
	if shares == nil {
		return []*draft{d}
	}
	return shares
}

// splitKeys splits by the first part whose values mostly name columns.
func (d *draft) splitKeys() []*draft {
	for i := range d.keys.Parts {
		byValue := make(map[string][]Key)
		for _, k := range d.chosen {
			if parts, fits := d.keys.Match(k.Name); fits { // an offer can have a narrower pattern than the sample
				byValue[parts[i]] = append(byValue[parts[i]], k)
			}
		}
		var shares []*draft
		var others []string
		for _, word := range slices.Sorted(maps.Keys(byValue)) {
			if len(d.allColumns().filter(isPlainNumber).meaning(word, d.tableWords())) != 1 || !utf8.ValidString(word) {
				others = append(others, word)
				continue
			}
			share := d.clone()
			share.chosen, share.keys = byValue[word], d.keys.fix(i, word)
			shares = append(shares, share)
		}
		if len(shares) > 0 && len(shares) >= len(others) && len(d.keys.Parts) > 1 {
			shares[0].noteUnsplit(others)
			return shares
		}
	}
	return nil
}

// fix returns the pattern of keys with a word in the place of its i-th part.
func (p pattern) fix(i int, word string) pattern {
	literals := slices.Replace(slices.Clone(p.Literals), i, i+2, p.Literals[i]+word+p.Literals[i+1])
	p.Pattern, _ = rows.ParsePattern(joinPattern(literals, slices.Delete(slices.Clone(p.Parts), i, i+1)))
	return p
}

// splitNames splits by the forms of the fields or members, if several of them name columns.
func (d *draft) splitNames() []*draft {
	forms := lists.Map(d.listTexts(0), func(name string) string { return formOfName(name, idOrWord) })
	var taken, others []string
	var shares []*draft
	for _, form := range distinct(forms) {
		found := d.allColumns().filter(isPlainNumber).namedBy(stems(form), d.tableWords()).closestTo(words(form))
		if len(found) != 1 || slices.Contains(taken, found[0].Name) {
			others = append(others, globOf(form))
			continue
		}
		share := d.clone()
		share.each = patternAround(strings.Split(form, wildcard), false)
		shares, taken = append(shares, share), append(taken, found[0].Name)
	}
	if len(shares) < 2 {
		return nil
	}
	shares[0].noteUnsplit(slices.DeleteFunc(others, func(form string) bool { return form == "" }))
	return shares
}

func (d *draft) noteUnsplit(others []string) {
	if len(others) > 0 {
		d.note("Names with %s name no column, and get no mapping.", showAll(others[:min(len(others), maxOffers)]))
	}
}
