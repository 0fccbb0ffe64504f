// Package rows has the decisions between the value of a key and its rows: whether a missing field is there in
// another spelling, and which value gives the rows that a table has. It does no I/O.
package rows
