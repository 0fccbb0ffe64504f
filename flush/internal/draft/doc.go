// Package draft does the work of the command flush init, and writes to neither Redis nor the database.
//
// Survey groups the keys of Redis into patterns (groups.go), and guesses their tables (survey.go). ReadSample looks at
// the keys of one pattern, and Propose makes a mapping of them in these steps:
//
//   - layout.go lists the ways in which the sample can be read, and shape.go cuts it into parts and fields.
//   - create.go gives these the columns of a new table. For an existing table, key.go finds those that find a row, and
//     match.go the others, by the words in their names (words.go).
//   - stored.go compares the sample with the rows, and evidence.go lets these refute what the names point to.
//   - meaning.go turns that and the user's Meaning into take, write and merge.
//   - print.go writes the result as YAML, with statements.go if no mapping with table fits.
//
// Where it would have to guess, it refuses, and leaves blanks. advice.go tries each command that a refusal offers.
package draft
