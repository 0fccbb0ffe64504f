// Package draft does the work of the command flush init, and writes to neither Redis nor the database.
//
// A line of its file is active only on evidence. A guess becomes a comment or a question. There are four steps:
//
//   - Sample. ReadSample reads some keys of a pattern. reading.go lists the ways to read them, and pieces.go cuts each
//     way into parts and fields. table.go looks these up in the rows.
//   - Propose. key*.go, columns.go, merge.go and settings.go list the options for each line, with the evidence for each.
//     A guess (guess.go) only puts them in order. For a new table, create.go proposes the columns.
//   - Judge. The function judge turns each choice into a line. No other code makes a line active. draft.go calls it
//     after each proposal, because the columns depend on the key, and their merges on the columns.
//     A question has options to copy only if the first is harmless or has a clue.
//   - Print. print.go writes the lines as YAML, with statements.go if no mapping with table can write the rows.
//
// Survey groups all keys of Redis into patterns (groups.go), and suggests a table for each (survey.go).
package draft
