// Package draft proposes a mapping, for the command flush init. ReadSample looks at some keys. Propose does no I/O:
// it finds the parts and fields of the sample (shape.go), gives them columns of a new table (create.go) or of an
// existing one (match.go), and writes the result as YAML (print.go).
package draft
