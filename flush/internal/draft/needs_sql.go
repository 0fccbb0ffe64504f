package draft

import (
	"slices"

	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
)

const sqlGuide = "docs/guides/flush.md#custom-sql"

// sqlAdvice ends the error for a layout that no table mapping can write.
const sqlAdvice = `This layout needs a mapping with "sql", which init doesn't generate. For example:

  - keys: "points:{login}"    # INCRBY points:ann 5
    source: string
    take: true                # REMOVES each value from Redis; only for deltas and queues
    name: points
    key: {login: text}
    values: {delta: int64}
    sql:
      - UPDATE scores SET points = points + :delta
        WHERE user_id = (SELECT id FROM users WHERE login = :login)

See ` + sqlGuide

// checkTableMapping returns a refusal if only custom SQL can write the rows. write is the "write" setting.
func checkTableMapping(f facts, key rowKey, columns []column, write string) *refusal {
	for _, c := range slices.Concat(key.columns, columns) {
		if cause := checkWritableColumn(f, c); cause != nil {
			return cause.suggestSQL()
		}
	}
	if write == upsert && upsertsAsMirror(f, key) {
		if cause := checkMirrorTable(f, key, columns); cause != nil {
			return cause.suggestSQL()
		}
	}
	return nil
}

// checkWritableColumn returns a refusal if a table mapping can't produce the column's value.
func checkWritableColumn(f facts, c column) *refusal {
	name := quote(c.name)
	switch {
	case c.needsSQL:
		return refuse("inserted rows need a generated value for %s, and the column has no default", name)
	case f.table.needsArrayConversion(c):
		return refuse("column %s is an array, but Redis holds JSON", name)
	case c.needsDateConversion(), hasNonCanonicalDates(f, c):
		return refuse("dates such as %s must be converted for column %s", quote(c.from.values[0]), name)
	}
	return nil
}

// hasNonCanonicalDates reports whether a column receives dates from a name that must be spelled exactly as the
// column's type would format them, but isn't.
func hasNonCanonicalDates(f facts, c column) bool {
	if !c.isFromRedis() || !c.from.isCalendar() {
		return false
	}
	return needsCanonicalForm(f, c.from) && !c.from.convertsTo(c.typ, acceptsCanonical)
}

// upsertsAsMirror reports whether "write: upsert" would make the mapping a mirror, whose Redis keys own their rows.
func upsertsAsMirror(f facts, key rowKey) bool {
	return !f.As.takes() && !f.hasRowPerElement() && lists.Every(key.columns, column.isFromKeyName)
}

// checkMirrorTable returns a refusal if the table lacks the value column or unique index that a mirror needs.
func checkMirrorTable(f facts, key rowKey, columns []column) *refusal {
	if len(columns) == 0 {
		return refuse("table %s has no column for the value of %s", quote(f.table.name), f.quoteExample())
	}
	if !f.table.hasExactIndex(key.columns) {
		return refuse("can't insert missing rows without a unique index on %s", key.quoteNames())
	}
	return nil
}
