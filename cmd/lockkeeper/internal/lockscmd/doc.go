// Package lockscmd implements the commands that inspect and break locks: ls, show, watch and break.
package lockscmd
