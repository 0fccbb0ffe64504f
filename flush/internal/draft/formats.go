package draft

import (
	"context"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
	"github.com/lockkeeper/lockkeeper/flush/internal/value"
)

// Even the correct column may receive values in a format that the application can't read. This file compares the format
// of the values in Redis with that of the stored ones.

// matchStoredFormat checks that an option writes values in the format that the column already holds. If it doesn't, the
// function tries leaving Unix times unconverted. If the formats still differ, it adds a doubt to the option.
func matchStoredFormat(ctx context.Context, f facts, key rowKey, o option[column]) option[column] {
	doubt := explainFormatMismatch(ctx, f, key, o.value)
	if doubt == "" {
		return o
	}
	if o.value.convertsUnixTimes() {
		unconverted := o
		unconverted.value.typ = o.value.from.inferType(accepts) // the narrowest type that can store the raw numbers
		if declared := f.table.declared(o.value).Type; declared.Kind == value.Text {
			unconverted.value.typ = declared
		}
		if explainFormatMismatch(ctx, f, key, unconverted.value) == "" {
			return unconverted
		}
	}
	o.doubt = doubt + "; converting or partly updating a value requires custom SQL"
	o.hasClue = false
	o.when = o.value.from.describe()
	return o
}

// explainFormatMismatch describes how the formats in Redis and in the column differ, or returns "".
func explainFormatMismatch(ctx context.Context, f facts, key rowKey, c column) string {
	// A stored 0 reveals nothing about the format. For example, it could be in seconds or in milliseconds.
	isSet := func(row comparison) bool { return row.hasStored() && row.stored != "0" }
	compared := lists.Filter(f.table.compare(ctx, f.entries, key.columns, c), isSet)
	if len(compared) == 0 && c.from.areUnixTimes() { // new rows need the format of the others
		compared = lists.Filter(f.table.compareWithAnyRows(ctx, c), isSet)
	}
	if len(compared) == 0 {
		return ""
	}
	sent := lists.Map(compared, func(row comparison) string { return shapeOf(row.sent) })
	stored := lists.Map(compared, func(row comparison) string { return shapeOf(row.stored) })
	allUnreadable := lists.Every(compared, func(row comparison) bool { return row.isUnreadable })
	switch {
	case allUnreadable && c.typ.Kind != value.Decimal: // in SQLite, rounding errors can make a decimal unreadable
		return "stored values such as " + quote(compared[0].stored) + " are not of type " + c.typ.String()
	case !hasAny(sent, stored):
		return "Redis has " + sent[0] + ", but the column has " + stored[0]
	}
	if lost := findLostMembers(compared); len(lost) > 0 {
		return "the stored JSON would lose " + quoteAll(lists.Head(lost, maxOffers))
	}
	return ""
}

// findLostMembers returns the members that stored JSON objects would lose if the values from Redis replaced them.
// Unless most rows would lose something, it omits the members that appear in any value from Redis, because those are
// probably just optional.
func findLostMembers(compared []comparison) []string {
	var sent, lost []string
	losingRows := 0
	for _, row := range compared {
		members := listMembers(row.sent)
		missing := without(listMembers(row.stored), members)
		sent = append(sent, members...)
		lost = append(lost, missing...)
		losingRows += oneIf(len(missing) > 0)
	}
	lost = lists.Head(lists.Distinct(lost), maxPaths)
	if isMajority(losingRows, len(compared)) {
		return lost
	}
	return without(lost, lists.Distinct(sent))
}

// listMembers returns the member names of a JSON object, or nil for any other string.
func listMembers(text string) []string {
	members := make(fieldSet)
	if areObjects([]string{text}) {
		const entryIndex, depth = 0, 1 // there is one object, and only its top-level members matter
		members.addPaths(entryIndex, "", text, depth)
	}
	return slices.Collect(maps.Keys(members))
}

// shapeOf classifies a value more finely than a column type does.
func shapeOf(text string) string {
	const millisPerSecond = 1000
	number, err := strconv.ParseFloat(text, 64)
	isNumber := err == nil
	switch {
	case strings.HasPrefix(text, "{"):
		return "JSON objects"
	case strings.HasPrefix(text, "["):
		return "JSON arrays"
	case !isNumber:
		return "text"
	case isUnixTime(number, 1):
		return "Unix times in seconds"
	case isUnixTime(number, millisPerSecond):
		return "Unix times in milliseconds"
	}
	return "numbers"
}
