#!/usr/bin/env bash
# Usage: remaining-packages.sh PACKAGE...
# Prints the packages that may have tests left to run after make test: those in packaging, which it omits, and those
# that call testing.Short, directly or through a dependency such as testcost.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."

# Each line is a package whose non-test code calls testing.Short.
helpers=$(grep -rlF --include='*.go' --exclude='*_test.go' --exclude-dir=lab testing.Short . | sed 's|/[^/]*$||' | xargs go list -e)

go list -e -test -f '{{or .ForTest .ImportPath}} {{join .Deps " "}}|{{.Dir}}' "$@" | while IFS='|' read -r imports dir; do
	package=${imports%% *}
	if [[ $package == */packaging* ]] || grep -qwF "$helpers" <<<"$imports" || grep -qF testing.Short "$dir"/*.go; then
		echo "${package%.test}"
	fi
done | sort -u
