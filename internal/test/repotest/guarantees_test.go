package repotest_test

import (
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

// A rule is one row of a table whose last column names its tests.
type rule struct {
	line     int
	text     string
	testedBy string
}

// testColumnTitles are the possible titles of that column.
var testColumnTitles = []string{"test", "Tested by"}

var cellSeparator = regexp.MustCompile(`\s*\|\s*`)

// parseRules returns the rules of a document.
func parseRules(document string) []rule {
	var rules []rule
	inTable := false
	for i, line := range strings.Split(document, "\n") {
		row, isRow := strings.CutPrefix(strings.TrimSpace(line), "|")
		row, closed := strings.CutSuffix(row, "|")
		if !isRow || !closed {
			inTable = false
			continue
		}
		cells := cellSeparator.Split(strings.TrimSpace(row), -1)
		last := cells[len(cells)-1]
		switch {
		case slices.Contains(testColumnTitles, last):
			inTable = true
		case inTable && strings.Trim(row, "-:| ") != "":
			rules = append(rules, rule{line: i + 1, text: cells[0], testedBy: last})
		}
	}
	return rules
}

const notTested = "not tested"

// checkRules returns the errors in the rules of a document, and the number of rules marked as not tested.
func checkRules(document string, tests map[string]bool) (problems []string, untested int) {
	for _, r := range parseRules(document) {
		names := namedTest.FindAllString(r.testedBy, -1)
		at := "line " + strconv.Itoa(r.line) + " (" + r.text + ")"
		switch isMarked := strings.HasPrefix(r.testedBy, notTested); {
		case isMarked && len(names) > 0:
			problems = append(problems, at+" is not tested, and names a test")
		case isMarked:
			untested++
		case len(names) == 0:
			problems = append(problems, at+" names no test")
		}
		for _, name := range missingTests(r.testedBy, tests) {
			problems = append(problems, at+" names "+name+", which no test file has")
		}
	}
	return problems, untested
}

// Every guarantee names an existing test or is marked as not tested. The document states how many are marked.
func TestRulesNameTheirTests(t *testing.T) {
	tests := testsIn(readAll(t, isTestFile))
	// The minimum row counts catch a formatting mistake that hides a table from the parser.
	for path, minRows := range map[string]int{
		"internal/test/repotest/testdata/guarantee_tests.md": 92,
		"internal/test/repotest/testdata/scenario_tests.md":  39,
	} {
		text, err := os.ReadFile(path)
		require.NoError(t, err)
		document := string(text)

		problems, untested := checkRules(document, tests)

		for _, what := range problems {
			t.Errorf("%s: %s", path, what)
		}
		assert.GreaterOrEqual(t, len(parseRules(document)), minRows, path)
		if untested > 0 {
			assert.Contains(t, document, "not tested: "+strconv.Itoa(untested)+" ", path)
		}
	}
}

const tableHeader = "text | no row |\n\n| Guarantee | Tested by |\n|---|---|\n"

func TestRuleCheckDetectsViolations(t *testing.T) {
	const testFile = "\nfunc TestThere(t *testing.T) {\nfunc FuzzThere(f *testing.F) {\n"
	tests := testsIn(map[string]string{"a_test.go": testFile})
	noTest := []string{"line 5 (a) names no test"}
	unknownTest := []string{"line 5 (a) names TestGone, which no test file has"}
	contradiction := []string{"line 5 (a) is not tested, and names a test"}
	for _, tt := range []struct {
		name, row    string
		want         []string
		wantUntested int
	}{
		{name: "one test", row: "| a | `TestThere` |"},
		{name: "two tests", row: "| a | `TestThere`, `FuzzThere` |"},
		{name: "untested", row: "| a | not tested |", wantUntested: 1},
		{name: "untested with a reason", row: "| a | not tested: out of reach |", wantUntested: 1},
		{name: "empty cell", row: "| a | |", want: noTest},
		{name: "no backquotes", row: "| a | TestThere |", want: noTest},
		{name: "prose", row: "| a | the review |", want: noTest},
		{name: "unknown test", row: "| a | `TestGone` |", want: unknownTest},
		{name: "known and unknown test", row: "| a | `TestThere`, `TestGone` |", want: unknownTest},
		{name: "untested with a test", row: "| a | not tested, but `TestThere` |", want: contradiction},
	} {
		t.Run(tt.name, func(t *testing.T) {
			problems, untested := checkRules(tableHeader+tt.row+"\n", tests)

			assert.SliceEqual(t, problems, tt.want)
			assert.Equal(t, untested, tt.wantUntested)
		})
	}
}

func TestRuleParserIgnoresOtherTables(t *testing.T) {
	const otherTable = "| rule | why |\n|---|---|\n| a | b |\n\n"

	rules := parseRules(otherTable + tableHeader + "| a | b |\n| c | d |\nend\n| e | f |\n")

	assert.Len(t, rules, 2)
}
