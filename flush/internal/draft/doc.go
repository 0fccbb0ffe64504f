// Package draft makes the file that the command flush init prints. It writes to neither Redis nor the database.
//
// A line of the file is active only on evidence. A guess becomes a comment or a question. There are four steps:
//
//   - Sample. Package sample reads some keys of a pattern. layouts.go lists the ways to read them, and pieces.go cuts
//     each way into pieces: the parts of names, such as the 7 of views:7, and the fields. table.go looks these up in
//     the rows.
//   - Propose. key*.go, column_choices.go, merge.go, take.go and settings.go list the options for each line, with the
//     evidence for each. A guess (guess.go) only puts them in order. new_table.go proposes the columns of a new table.
//   - Judge. The function judge turns each choice into a line. No other code makes a line active. draft.go calls it
//     after each proposal, because the columns depend on the key, and their merges on the columns.
//   - Print. print.go writes the lines as YAML. print_sql.go writes statements if no mapping with table can write the
//     rows. refusal.go has the questions that the user answers with another command.
//
// Without a pattern, survey.go lists the patterns that Redis has, and suggests a table for each.
package draft
