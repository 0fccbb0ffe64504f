#!/usr/bin/env bash
# Usage: counts.sh TARGET
# Prints the last line of a run of tests. gotestsum sets the variables; its own summary leaves out the passed tests.
passed=$((TESTS_TOTAL - TESTS_FAILED - TESTS_SKIPPED)) # a package that does not compile is failed, but not in the total
counts="$((passed > 0 ? passed : 0)) passed, $TESTS_FAILED failed, $TESTS_SKIPPED skipped"
((TESTS_ERRORS == 0)) || counts+="; errors outside of tests: $TESTS_ERRORS"
echo "make $1: $counts"
