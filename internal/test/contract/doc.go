// Package contract checks that a package keeps the names that releases have promised to users or stored in Redis.
//
// A test derives one line per name from the code, and [Check] compares them with the package's testdata/contract.txt:
//
//	json Schedule.processes[].config_differs bool
//	stored Meaning.only_updates bool,omitempty
//	flag flush run --migrate bool "false"
//
// go test -update appends new lines, but never removes or changes one. Delete a line by hand for an intended break. See
// docs/internals/compatibility.md.
package contract
