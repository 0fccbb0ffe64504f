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
	line  int
	text  string
	shown string
}

// shownBy are the possible titles of that column.
var shownBy = []string{"test", "Tested by"}

var cellBorder = regexp.MustCompile(`\s*\|\s*`)

// rulesOf returns the rules of a document.
func rulesOf(document string) []rule {
	var rules []rule
	inside := false
	for i, line := range strings.Split(document, "\n") {
		row, isRow := strings.CutPrefix(strings.TrimSpace(line), "|")
		row, closed := strings.CutSuffix(row, "|")
		if !isRow || !closed {
			inside = false
			continue
		}
		cells := cellBorder.Split(strings.TrimSpace(row), -1)
		last := cells[len(cells)-1]
		switch {
		case slices.Contains(shownBy, last):
			inside = true
		case inside && strings.Trim(row, "-:| ") != "":
			rules = append(rules, rule{i + 1, cells[0], last})
		}
	}
	return rules
}

const notTested = "not tested"

// unshown returns the errors in the rules of a document, and the number of rules marked as not tested.
func unshown(document string, tests map[string]bool) (wrong []string, untested int) {
	for _, r := range rulesOf(document) {
		names := namedTest.FindAllString(r.shown, -1)
		at := "line " + strconv.Itoa(r.line) + " (" + r.text + ")"
		switch says := strings.HasPrefix(r.shown, notTested); {
		case says && len(names) > 0:
			wrong = append(wrong, at+" is not tested, and names a test")
		case says:
			untested++
		case len(names) == 0:
			wrong = append(wrong, at+" names no test")
		}
		for _, name := range missingTests(r.shown, tests) {
			wrong = append(wrong, at+" names "+name+", which no test file has")
		}
	}
	return wrong, untested
}

// Every promise names an existing test, or says that it has none. The document states the number of those.
func TestRulesNameTheirTests(t *testing.T) {
	tests := testsIn(readAll(t, isTestFile))
	// The minimum row counts catch a formatting mistake that hides a table from the parser.
	for path, least := range map[string]int{
		"internal/test/repotest/testdata/guarantee_tests.md": 92,
		"internal/test/repotest/testdata/scenario_tests.md":  39,
	} {
		text, err := os.ReadFile(path)
		require.NoError(t, err)
		document := string(text)
		wrong, untested := unshown(document, tests)
		for _, what := range wrong {
			t.Errorf("%s: %s", path, what)
		}
		assert.GreaterOrEqual(t, len(rulesOf(document)), least, path)
		if says := "not tested: " + strconv.Itoa(untested); untested > 0 && !strings.Contains(document, says+" ") {
			t.Errorf("%s does not say %q", path, says)
		}
	}
}

// A check that can't fail is useless.
func TestRulesSeeViolations(t *testing.T) {
	tests := testsIn(map[string]string{"a_test.go": "\nfunc TestThere(t *testing.T) {\nfunc FuzzThere(f *testing.F) {\n"})
	const head = "text | no row |\n\n| Guarantee | Tested by |\n|---|---|\n"
	for row, want := range map[string]string{
		"| a | `TestThere` |":                 "",
		"| a | `TestThere`, `FuzzThere` |":    "",
		"| a | not tested |":                  "",
		"| a | not tested: out of reach |":    "",
		"| a | |":                             "names no test",
		"| a | TestThere |":                   "names no test", // tests need backquotes
		"| a | the review |":                  "names no test",
		"| a | `TestGone` |":                  "names TestGone, which no test file has",
		"| a | `TestThere`, `TestGone` |":     "names TestGone, which no test file has",
		"| a | not tested, but `TestThere` |": "is not tested, and names a test",
	} {
		wrong, untested := unshown(head+row+"\n", tests)
		if want == "" && len(wrong) > 0 || want != "" && (len(wrong) != 1 || !strings.HasSuffix(wrong[0], want)) {
			t.Errorf("%s: got %q, want %q", row, wrong, want)
		}
		if says := strings.Contains(row, notTested) && want == ""; (untested == 1) != says {
			t.Errorf("%s: %d rules count as not tested", row, untested)
		}
	}
	rules := rulesOf("| rule | why |\n|---|---|\n| a | b |\n\n" + head + "| a | b |\n| c | d |\nend\n| e | f |\n")
	assert.Len(t, rules, 2)
}
