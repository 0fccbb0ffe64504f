package repotest_test

import (
	"regexp"
	"strings"
)

// bulkTest matches the beginning of a test as scripts/bulk-tests.sh finds it.
var bulkTest = regexp.MustCompile(`(?m)^func Test\w+\(t \*testing\.T\) \{\n\ttestcost\.Bulk\(t\)`)

// checkBulkTests finds calls of testcost.Bulk that the script misses. No target of the Makefile would run their tests.
func checkBulkTests(sources []source) (violations []string) {
	for _, s := range sources {
		if s.dir() == "internal/test/repotest" {
			continue
		}
		found := len(bulkTest.FindAllString(s.text, -1))
		if within(s.dir(), "lab") {
			found = 0
		}
		if strings.Count(s.text, "testcost.Bulk(") > found {
			violations = append(violations, s.violation(s.file.Package,
				"testcost.Bulk(t) must be the first line of a test function outside lab"))
		}
	}
	return violations
}
