package monitor

import (
	"go/ast"
	"go/parser"
	"go/token"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

const (
	repositoryRoot      = "../../../"
	troubleshootingPage = "docs/operations/troubleshooting.md"
)

func TestTroubleshootingExplainsEveryState(t *testing.T) {
	states := declaredStates(t)
	entries := entriesOf(readRepositoryFile(t, troubleshootingPage))
	for _, state := range states {
		if _, ok := entries[state]; !ok {
			t.Errorf("%s has no heading for the state %s", troubleshootingPage, state)
		}
	}

	for heading, body := range entries {
		if isError := strings.HasPrefix(heading, "`"); !isError && !slices.Contains(states, heading) {
			t.Errorf("%s explains %s, which is not a state", troubleshootingPage, heading)
		}

		if !strings.Contains(body, "`lockkeeper ") || !strings.Contains(body, "](") {
			t.Errorf("%s: the entry %s needs a command and a link", troubleshootingPage, heading)
		}
	}
}

func TestTroubleshootingQuotesCurrentErrors(t *testing.T) {
	var source strings.Builder
	for _, path := range []string{
		"errors.go",
		"cmd/lockkeeper/internal/config/values.go",
		"cmd/lockkeeper/internal/config/yaml.go",
		"cmd/lockkeeper/internal/flushfile/database.go",
		"flush/internal/diagnose/keys.go",
		"flush/internal/guard/dropped_tables.go",
		"internal/sql/sqlopen/explain.go",
	} {
		source.WriteString(strings.Join(stringsIn(t, parseGoFile(t, repositoryRoot+path)), "\n"))
	}

	_, section, found := strings.Cut(readRepositoryFile(t, troubleshootingPage), "\n## Errors from Lockkeeper\n")
	if !found {
		t.Fatalf("%s has no section for Lockkeeper's errors", troubleshootingPage)
	}

	// A heading can quote several messages, with an ellipsis for each variable part.
	separate := strings.NewReplacer("`, `", "\n", " ... ", "\n", "`", "")
	for heading := range entriesOf(section) {
		for quote := range strings.SplitSeq(separate.Replace(heading), "\n") {
			if !strings.Contains(source.String(), quote) {
				t.Errorf("%s quotes %q, which is in none of the files that this test lists", troubleshootingPage, quote)
			}
		}
	}
}

// entriesOf maps each third-level heading to the text below it.
func entriesOf(page string) map[string]string {
	entries := make(map[string]string)
	for _, entry := range strings.Split(page, "\n### ")[1:] {
		heading, body, _ := strings.Cut(entry, "\n")
		entries[heading], _, _ = strings.Cut(body, "\n## ")
	}

	return entries
}

// declaredStates returns the values of this package's constants whose names start with State.
func declaredStates(t *testing.T) (states []string) {
	t.Helper()
	paths, err := filepath.Glob("*.go")
	require.NoError(t, err)
	for _, path := range paths {
		for node := range ast.Preorder(parseGoFile(t, path)) {
			if spec, ok := node.(*ast.ValueSpec); ok && strings.HasPrefix(spec.Names[0].Name, "State") {
				states = append(states, stringsIn(t, spec)...)
			}
		}
	}

	return states
}

func stringsIn(t *testing.T, root ast.Node) (values []string) {
	t.Helper()
	for node := range ast.Preorder(root) {
		if literal, ok := node.(*ast.BasicLit); ok && literal.Kind == token.STRING {
			value, err := strconv.Unquote(literal.Value)
			require.NoError(t, err)
			values = append(values, value)
		}
	}

	return values
}

func parseGoFile(t *testing.T, path string) *ast.File {
	t.Helper()
	file, err := parser.ParseFile(token.NewFileSet(), path, nil, parser.SkipObjectResolution)
	require.NoError(t, err)
	return file
}

func readRepositoryFile(t *testing.T, path string) string {
	t.Helper()
	content, err := os.ReadFile(repositoryRoot + path)
	require.NoError(t, err)
	return string(content)
}
