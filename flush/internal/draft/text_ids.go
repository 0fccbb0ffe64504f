package draft

import (
	"regexp"
	"slices"
	"strings"

	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
	"github.com/lockkeeper/lockkeeper/flush/internal/sample"
	"github.com/lockkeeper/lockkeeper/flush/internal/value"
	"github.com/lockkeeper/lockkeeper/internal/text"
)

// The pattern visits:BR-* cuts the ID "BR-101" down to "101", so each count goes to a new row. A number column does need
// that cut, as in views:post_7.

var (
	wordWithID  = regexp.MustCompile(`[^:{}"]*` + sample.Wildcard + `[^:{}"]*`)
	capitals    = regexp.MustCompile(`[A-Z]+`)
	prefixedDay = regexp.MustCompile(`[^:\d]20\d\d-?[01]\d`)
)

// holdsTextIDs reports whether a column identifies rows by text other than a time.
func (t *table) holdsTextIDs(c tableColumn) bool {
	return t.isIndexed(c) && c.Type.Kind == value.Text && !value.KindOfName(snakeCase(c.Name)).IsTime()
}

// keepIDsWhole widens the wildcards of a form to cover whole text IDs. example is a name that has the form.
func (t *table) keepIDsWhole(form, example string) string {
	whole := form
	for _, stored := range t.idForms {
		// A row for NY-7 shows that BR-101 is an ID too.
		similar := capitals.ReplaceAllLiteralString(regexp.QuoteMeta(stored), capitals.String())
		whole = regexp.MustCompile(similar).ReplaceAllLiteralString(whole, sample.Wildcard)
	}
	if whole != form || !t.needsWholeIDs(example) {
		return whole
	}

	return wordWithID.ReplaceAllStringFunc(form, func(word string) string {
		if strings.Count(word, sample.Wildcard) > 1 || hasAny(stems(word), t.words()) {
			return word // as in 7_42, or visits_7
		}
		return sample.Wildcard
	})
}

// needsWholeIDs reports whether only a text column can get the ID in a name, and no row has an ID without a prefix.
func (t *table) needsWholeIDs(example string) bool {
	mayNeedCut := func(c tableColumn) bool {
		if c.Type.Kind.IsTime() || c.Type.Kind == value.Text {
			return !t.holdsTextIDs(c) && prefixedDay.MatchString(example)
		}
		return t.hasRows || c.IsRequired // Redis can't know an ID that an empty table has yet to generate
	}
	ids := lists.Filter(t.columns, t.isIndexed)
	return slices.ContainsFunc(ids, t.holdsTextIDs) && !slices.ContainsFunc(ids, mayNeedCut) &&
		!slices.Contains(t.idForms, sample.Wildcard)
}

// wholeKeyForm is keepIDsWhole for the name of a Redis key, which needs some text besides its ID.
func (t *table) wholeKeyForm(form, example string) string {
	whole := t.keepIDsWhole(form, example)
	if whole == sample.Wildcard || strings.Count(whole, ":") < strings.Count(form, ":") { // a * doesn't match a colon
		return form
	}
	return whole
}

// warnOfCutID warns if --keys makes a cut that the survey would have avoided.
func (m *mapping) warnOfCutID(f *form) {
	typed := strings.Join(m.keyPattern.Literals, sample.Wildcard)
	whole := m.table.wholeKeyForm(typed, m.redisKeys[0].Name)
	isBare := func(id string) bool { return sample.FormOfKey(id) == sample.Wildcard }
	isCut := func(p *piece) bool { return !p.kind.IsTime() && p.mostly(isBare) }
	if whole != typed && slices.ContainsFunc(m.withRole(keyPart), isCut) {
		f.warn("%s cuts off part of a text ID. If the column stores all of it, use --keys %s.",
			quote(m.Keys), text.ShellWord(sample.GlobOf(whole)))
	}
}
