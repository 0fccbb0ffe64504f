// Package draft generates the config file that flush init prints. It writes to neither Redis nor the database.
//
// A line of the file is enabled only when there is evidence for it. A guess becomes a comment or a question. If a
// generated file damages data, fix the evidence instead of special-casing that data layout. There are four steps:
//
//   - Sample. Package sample reads some Redis keys that match a pattern. layouts.go lists their possible
//     interpretations, and reading.go splits each into pieces: fields, and parts of names such as the 7 in views:7.
//     table_rows.go looks these up in the rows.
//   - Propose. key*.go, column_choices.go, merge.go, take.go and settings.go list the options for each line, with the
//     evidence for and against each. Guesses (guess.go) only rank them. new_table.go proposes a new table's columns.
//   - Resolve. The resolve function turns each choice into a line, and is the only code that enables one. mapping.go
//     calls it after each proposal, because the columns depend on the row key, and the merge rules on the columns.
//   - Print. print.go renders the lines as YAML. refusal.go has the questions that are answered with another command.
//
// If no table mapping can write the rows, needs_sql.go says why and prints a fixed example of custom SQL.
//
// Without a pattern, survey.go lists the key patterns in Redis and suggests a table for each.
//
// A question is skipped if it has one sensible answer that can't overwrite a stored value: the only unique key or value
// column of an empty table, or the current time for a required created_at.
//
// # Terms
//
// The examples use the hash post:7, which has the fields title and views.
//
//   - An entry is the data that becomes one row. Here it is the whole hash.
//   - A part is the text that a placeholder matches (7). The literals are the fixed text around it ("post:").
//   - A piece is anything that a column can be filled from: a part, a field or a whole value.
//   - A layout is one way to split Redis keys into entries, such as one per hash or one per field. Applying it to the
//     sample gives a reading.
//   - The row key is the set of columns that identify an entry's row. In this package, "key" alone usually means this.
//   - A table's own ID is its surrogate primary key (posts.id). The owner of an ID is the entity that it refers to:
//     "user" for user_id.
//   - A choice lists the options for one line of the file. Evidence can enable an option, a doubt prevents that, and a
//     clue only makes it safe to offer first.
//
// # Ranking options
//
// Users tend to copy the first option, so it must be harmless or backed by a clue: a similar name, totals close to the
// stored ones, or a table with no other column. A similar name alone isn't enough for a column that already has values.
// Without a clue, the user has to type the field, column or group, picking from a list with sample values.
//
// "totals" ranks above interpretations that remove or overwrite data, unless at least five rows were compared and Redis
// is far below each. "max" ranks above "replace", unless the sample shows a small decrease or the user specified "copy"
// for a number that isn't a count.
//
// # Interpreting the data
//
// Deltas and running totals look alike, so init never prints a command that changes --as. Without --as, it asks when
// the counts differ from most stored ones, when numbers would replace stored JSON, or when a row is newer than Redis.
//
// A cache looks like a queue or a copy. init asks before consuming a queue whose entries are named, expire or are already
// in the table, and before a field overwrites rows that mostly hold its values already. A list that the application reads
// back may show none of these signs.
//
// Unmapped data may change what an entry means, as with an unlike among likes. init asks about it if it divides the
// entries into a few kinds, is named like an action, or is their only value. If the rows hold only IDs and times, it also
// asks about a field that is constant across the sample.
//
// # Choosing the row key
//
// The key must identify one row. It either has the columns of a unique index, or the user named it and neither the
// indexes nor the rows suggest duplicates. Before making a queue insert-only, init asks if a unique column already
// contains the strings in one of its fields.
//
// Most tables count from 1, so numeric IDs match by chance and rows can't overrule a name. init asks before matching
// {user_id} to cart_id, or parent_id to id. It also asks about cart:* if most of the IDs appear in carts.user_id too.
//
// # Choosing columns
//
// A column without evidence stays unmapped, even updated_at. init asks if new rows require it, or if take would discard
// a value that it could hold. It warns about every column that inserted rows leave NULL.
//
// An unknown word can change what a name means. A pattern names a column only if its other words come from the table,
// its IDs, or a Django or Laravel prefix. So init asks about daily:views:*, post:comment:likes:*, and an unknown word
// before a numeric ID. A string among deltas or totals may be a stale copy of the row, so its line is commented out.
//
// A format mismatch counts against a column, even one that the user named: a number for a JSON object, milliseconds for
// seconds, an object missing stored members, or a type that can't read the rows. Unix times stay numeric if the rows
// store them that way.
//
// A JSON null may just mean "no value". If the sample has one, init asks before that field replaces stored values.
//
// No merge rule is safe for every running total: max ignores decreases, and without it a recreated Redis key resets the
// row. So init asks, except for a few counters that can't decrease, such as views. Likes in the same hash are also exempt
// if the Redis keys don't expire and both counters are ahead of every compared row.
package draft
