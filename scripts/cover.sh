#!/usr/bin/env bash
# Usage: cover.sh PROFILE
# Merges a coverage profile in place, and prints the statement coverage of each package. With -coverpkg, go test lists a
# block once per test binary. A block is covered if any of them ran it.
set -euo pipefail
profile=$1
not_product='/internal/test/|/(clitest|flushtest|examples|packaging)/'

{
	echo 'mode: set'
	# Each line is "FILE:RANGE STATEMENTS COUNT".
	awk 'NR > 1 { runs[$1 " " $2] += $3 } END { for (block in runs) print block, (runs[block] > 0) }' "$profile" |
		grep -Ev "$not_product" | sort
} >"$profile.merged"
mv "$profile.merged" "$profile"

awk 'NR > 1 {
	package = $1
	sub("/[^/]*$", "", package)
	statements[package] += $2
	statements["total"] += $2
	covered[package] += $2 * $3
	covered["total"] += $2 * $3
}
END {
	for (package in statements) printf "%5.1f%%  %s\n", 100 * covered[package] / statements[package], package
}' "$profile" | sort -b -k 2
