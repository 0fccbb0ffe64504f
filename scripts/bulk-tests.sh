#!/usr/bin/env bash
# Prints the arguments with which go test runs only the tests that begin with testcost.Bulk: -run, and their packages.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."

# Each line is like ./flush/plan_test.go-func TestPlan(t *testing.T) {
tests=$(grep -r -B1 --include='*_test.go' --exclude-dir=lab '^[[:space:]]testcost\.Bulk(t)' . | grep -e '-func Test')
names=$(sed 's/.*-func //; s/(.*//' <<<"$tests" | sort -u | paste -sd '|' -)
echo "-run=^($names)\$"
sed 's|/[^/]*_test\.go-func .*||' <<<"$tests" | sort -u
