package draft

import (
	"slices"
	"strconv"
	"strings"

	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
)

// askForKey asks the user to choose the row key by running init again with named placeholders, as in
// --keys 'views:{post_id}'. keyLine is the line of the config file that sets the row key. The result is
// what init prints instead of a file: the question, and the commands that answer it.
//
// It returns nil if the line is already enabled (active). It also returns nil if flags can't express every
// answer, in which case the question goes into the file.
func askForKey(f facts, keyLine line[rowKey]) *refusal {
	if keyLine.verdict == active {
		return nil
	}
	keyLine.options = selectKeysToOffer(f, keyLine.options)
	for _, o := range keyLine.options {
		if !canChooseWithFlags(f, o.value) {
			return nil
		}
	}

	if len(keyLine.options) == 0 {
		if advice := suggestExcept(f); advice != nil {
			return advice
		}
	}

	cause := refuse("%s\nUnique keys of the table: %s", keyLine.question, describeUniqueIndexes(f.table))
	// If the table has no row for each member, as with likes:7 and posts, it may have a column for their number.
	if f.hasMembers() && len(keyLine.options) == 0 {
		if advice := suggestCount(f.Request, f.selection, f.table); advice != nil && !f.As.takes() {
			return advice
		}
		cause.reason += "\nTo store the number of members, write a mapping with count: true " +
			"(see " + countGuide + "). Otherwise:"
	}
	// In a list or stream, each entry may be a row of its own instead of a delta.
	if f.As == Increments && f.isSequence() {
		cause.reason += "\nIf your old job inserts the entries, use --as queue. Otherwise:"
	}

	// A date in the name, as in views:7:2024-05-01, may mean that each Redis key counts one day.
	mayBeDailyDeltas := f.As == unspecified && slices.ContainsFunc(f.parts, (*piece).isCalendar)
	if len(keyLine.options) > 0 {
		suggestKeys(cause, f, keyLine)
	} else if mayBeDailyDeltas {
		suggestDailyDeltas(cause, f)
	}
	return cause.suggestSQL() // custom SQL is always offered as well
}

// selectKeysToOffer returns the first few options. If each field or member is an entry, it leaves out the
// option of inserting without a key.
func selectKeysToOffer(f facts, options []option[rowKey]) []option[rowKey] {
	options = lists.Head(options, maxOffers)
	if !f.hasNamedEntries() {
		return options
	}
	return lists.Filter(options, func(o option[rowKey]) bool { return !o.value.appends() })
}

// canChooseWithFlags reports whether naming placeholders is enough to choose the key.
func canChooseWithFlags(f facts, key rowKey) bool {
	// Flags apply to all mappings at once, so they can't answer for one among several.
	if f.isOneOfSeveralMappings {
		return false
	}

	// Each column must either lend its name to a placeholder, which has to be a plain identifier, or be filled
	// from a field that already has its name.
	for _, c := range key.columns {
		canBePlaceholder := c.isFromPartOfName() && plainName.MatchString(c.name)
		isNamedByField := c.isFromField() && isNamedInRedis(f, c)
		if !canBePlaceholder && !isNamedByField {
			return false
		}
	}

	// If all columns come from fields, there is no placeholder to name.
	return slices.ContainsFunc(key.columns, column.isFromPartOfName)
}

func describeUniqueIndexes(t *table) string {
	if len(t.indexes) == 0 {
		return "none"
	}
	var described []string
	for _, index := range t.indexes {
		described = append(described, "("+quoteAll(index)+")")
	}
	return strings.Join(described, ", ")
}

// suggestKeys adds a command for each option. If none is safe to copy, it lists them instead, and adds one
// command in which the user must type the column names.
func suggestKeys(cause *refusal, f facts, keyLine line[rowKey]) {
	noneIsSafeToCopy := keyLine.verdict == askedForName
	if noneIsSafeToCopy {
		template := keyLine.options[0].value.withBlanks()
		cause.suggest(f.Options, "", namingParts(f, template.columns))
		cause.candidates = keyLine.describeOptions()
		return
	}
	for _, o := range keyLine.options {
		cause.suggest(f.Options, o.when, namingParts(f, o.value.columns))
	}
}

// suggestDailyDeltas suggests --as increments, which lets the Redis keys of several days share a row. That
// flag removes data from Redis, so the command says --as FILL_IN and the user has to type the word.
func suggestDailyDeltas(cause *refusal, f facts) {
	cause.candidates = []string{"increments, if " + meanings[Increments]}
	cause.suggest(f.Options, "", func(o *Options) { o.As = Meaning(blank) })
}

// namingParts returns a function that names a command's placeholders after their columns. For example, it changes
// --keys 'views:*' to --keys 'views:{post_id}'.
func namingParts(f facts, columns []column) func(*Options) {
	var names []string
	for i, part := range f.parts {
		if c, ok := columnFilledBy(columns, part); ok {
			names = append(names, c.name)
		} else {
			names = append(names, "part"+strconv.Itoa(i+1))
		}
	}

	return func(o *Options) {
		o.Keys = f.keys.format(names)
		if f.hasNamedEntries() {
			// The parts of --each follow those of --keys.
			o.Each = f.names.format(names[len(f.keys.Parts):])
		}
	}
}
