#!/usr/bin/env bash
# Usage: counts.sh TARGET
# Prints the last line of a run of tests. gotestsum sets the variables; its own summary leaves out the passed tests.
counts="$((TESTS_TOTAL - TESTS_FAILED - TESTS_SKIPPED)) passed, $TESTS_FAILED failed, $TESTS_SKIPPED skipped"
((TESTS_ERRORS == 0)) || counts+=", $TESTS_ERRORS errors outside of tests"
echo "make $1: $counts"
