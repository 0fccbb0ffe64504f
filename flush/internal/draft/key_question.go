package draft

import (
	"cmp"
	"slices"
	"strconv"
	"strings"

	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
)

// askForKey suggests a command for each option, with placeholders named after their columns. It returns nil if the key
// is settled, or if the answer can't be expressed in flags.
func askForKey(f facts, key line[rowKey]) *refusal {
	// If each field or member is an entry (f.names is set), inserting without a key isn't offered as a command.
	options := lists.Filter(lists.Head(key.options, maxOffers), func(o option[rowKey]) bool { return !o.value.appends() || !f.names.isSet() })
	// Flags apply to all mappings at once, so one mapping among several has to be answered in the file.
	needsFile := slices.ContainsFunc(options, func(o option[rowKey]) bool { return f.isOneOfSeveral || !canChooseWithFlags(f, o.value) })
	if key.verdict == active || needsFile {
		return nil
	}
	indexes := lists.Map(f.table.indexes, func(index []string) string { return "(" + quoteAll(index) + ")" })
	cause := refuse("%s\nUnique keys of the table: %s", key.question, cmp.Or(strings.Join(indexes, ", "), "none"))
	if f.As == Increments && f.isSequence() {
		cause.reason += "\nIf your old job inserts the entries, use --as queue. Otherwise:"
	}
	key.options = options
	if key.verdict == askedForName && len(options) > 0 { // no option has a clue, so the user must type the column names
		cause.suggest(f.Options, "", namingParts(f, options[0].value.withBlanks().columns))
		cause.candidates = key.describeOptions()
	} else {
		for _, o := range options {
			cause.suggest(f.Options, o.when, namingParts(f, o.value.columns))
		}
	}
	mayBeDailyDeltas := f.As == unspecified && slices.ContainsFunc(f.parts, (*piece).isCalendar)
	if len(options) == 0 && mayBeDailyDeltas { // the increments of several days can share a row
		// With differsInNames and no clue, the command says --as FILL_IN. The user has to type the meaning, which removes data
		// from Redis.
		meaning := choice[string]{options: []option[string]{{when: "increments, if " + meanings[Increments]}}, question: key.question, differsInNames: true}
		cause.suggestAnswers(f.Options, resolve(meaning), func(o *Options, as string) { o.As = Meaning(as) })
	}
	return cause.suggestSQL()
}

// canChooseWithFlags reports whether the user can choose a key by naming parts, as in --keys 'views:{post_id}'.
func canChooseWithFlags(f facts, k rowKey) bool {
	return slices.ContainsFunc(k.columns, column.isFromPartOfName) && lists.Every(k.columns, func(c column) bool {
		if c.isFromPartOfName() {
			return plainName.MatchString(c.name) // the column's name must be a valid placeholder
		}
		return c.isFromField() && isNamedInRedis(f, c)
	})
}

// namingParts returns a function that names a command's placeholders after their columns. For example, it changes
// --keys 'views:*' to --keys 'views:{post_id}'.
func namingParts(f facts, columns []column) func(*Options) {
	var names []string
	for i, p := range f.parts {
		names = append(names, "part"+strconv.Itoa(i+1))
		if n := slices.IndexFunc(columns, func(c column) bool { return c.from == p }); n >= 0 {
			names[i] = columns[n].name
		}
	}
	return func(o *Options) {
		o.Keys = f.keys.format(names)
		if f.names.isSet() {
			o.Each = f.names.format(names[len(f.keys.Parts):]) // the parts of --keys come first
		}
	}
}
