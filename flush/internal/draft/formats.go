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
//
// A column here is a proposed line of the config file: it is filled from the piece c.from, converted to the type c.typ.

// matchStoredFormat returns the option unchanged if it writes the format that the column already holds.
// Otherwise it tries leaving Unix times unconverted. If the formats still differ, it adds a doubt.
func matchStoredFormat(ctx context.Context, f facts, key rowKey, o option[column]) option[column] {
	mismatch, differs := findFormatMismatch(ctx, f, key, o.value)
	if !differs {
		return o
	}

	if o.value.convertsUnixTimes() {
		unconverted := withRawUnixTimes(f.table, o.value)
		if _, stillDiffers := findFormatMismatch(ctx, f, key, unconverted); !stillDiffers {
			o.value = unconverted
			return o
		}
	}

	o.doubt = mismatch + "; converting or partly updating a value requires custom SQL"
	o.hasClue = false                // it is not safe to offer first
	o.when = o.value.from.describe() // the comment printed with the option shows a sample value
	return o
}

// withRawUnixTimes returns the column with a type that writes 1767225600 as it is, and not as a timestamp.
func withRawUnixTimes(t *table, c column) column {
	if declared := t.declared(c).Type; declared.Kind == value.Text {
		c.typ = declared
	} else {
		// Use the narrowest type that accepts all the sampled values.
		c.typ = c.from.inferType(accepts)
	}
	return c
}

// findFormatMismatch reports whether the formats in Redis and in the column differ, and describes how.
func findFormatMismatch(ctx context.Context, f facts, key rowKey, c column) (mismatch string, differs bool) {
	compared := readFormatExamples(ctx, f, key, c)
	if len(compared) == 0 {
		return "", false
	}

	// Decimals are exempt, because rounding errors in SQLite can make them unreadable.
	allUnreadable := lists.Every(compared, func(row comparison) bool { return row.isUnreadable })
	if allUnreadable && c.typ.Kind != value.Decimal {
		return "stored values such as " + quote(compared[0].stored) + " are not of type " + c.typ.String(), true
	}

	var redisShapes, storedShapes []string
	for _, row := range compared {
		redisShapes = append(redisShapes, shapeOf(row.fromRedis))
		storedShapes = append(storedShapes, shapeOf(row.stored))
	}
	haveCommonShape := hasAny(redisShapes, storedShapes)
	if !haveCommonShape {
		return "Redis has " + redisShapes[0] + ", but the column has " + storedShapes[0], true
	}

	if lost := findLostMembers(compared); len(lost) > 0 {
		return "the stored JSON would lose " + quoteAll(lists.Head(lost, maxOffers)), true
	}
	return "", false
}

// readFormatExamples pairs values from Redis with stored values that show the column's format. It prefers
// the entries' own rows. For Unix times it falls back on any rows, since new rows need the same format.
func readFormatExamples(ctx context.Context, f facts, key rowKey, c column) []comparison {
	ownRows := f.table.compare(ctx, f.entries, key.columns, c)
	examples := lists.Filter(ownRows, showsStoredFormat)
	if len(examples) == 0 && c.from.areUnixTimes() {
		anyRows := f.table.compareWithAnyRows(ctx, c)
		return lists.Filter(anyRows, showsStoredFormat)
	}
	return examples
}

// showsStoredFormat reports whether the row has a value other than 0. A 0 reveals nothing: for example, it
// could be in seconds or in milliseconds.
func showsStoredFormat(row comparison) bool { return row.hasStored() && row.stored != "0" }

// findLostMembers returns the members that stored JSON objects would lose if the values from Redis replaced them.
// Replacing {"name": "Ann", "age": 30} with {"name": "Ann"} loses age.
func findLostMembers(compared []comparison) []string {
	var seenInRedis, lost []string
	rowsWithLoss := 0
	for _, row := range compared {
		inRedis := listMembers(row.fromRedis)
		seenInRedis = append(seenInRedis, inRedis...)
		if onlyStored := without(listMembers(row.stored), inRedis); len(onlyStored) > 0 {
			lost = append(lost, onlyStored...)
			rowsWithLoss++
		}
	}

	lost = lists.Head(lists.Distinct(lost), maxPaths)
	if isMajority(rowsWithLoss, len(compared)) {
		return lost
	}
	// If few rows would lose age, and other values in Redis do have it, it is probably just optional.
	return without(lost, lists.Distinct(seenInRedis))
}

// listMembers returns the member names of a JSON object, or nil for any other string.
func listMembers(text string) []string {
	members := make(fieldSet)
	if areObjects([]string{text}) {
		const entryIndex, prefix, depth = 0, "", 1 // there is one object, and only its top-level members matter
		members.addPaths(entryIndex, prefix, text, depth)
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
