package doctor

import (
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

// assertCodes checks that --ignore takes the code of each warning, and that no other finding has one.
func assertCodes(t *testing.T, r *Report) {
	t.Helper()
	for _, f := range r.Findings {
		if f.Level == Warning {
			assert.NoError(t, f.Code.validate(), f)
		} else {
			assert.Equal(t, f.Code, "", f)
		}
	}
}

func TestChecksCreateNoWarningWithoutCode(t *testing.T) {
	t.Parallel()
	paths, err := filepath.Glob("*.go")
	require.NoError(t, err)

	files := token.NewFileSet()
	warnings := 0
	for _, path := range paths {
		file, err := parser.ParseFile(files, path, nil, 0)
		require.NoError(t, err)
		for node := range ast.Preorder(file) {
			fields := fieldsSetBy(node)
			if fields["Level"] == "Warning" && !strings.HasSuffix(path, "_test.go") {
				warnings++
				assert.NotEqual(t, fields["Code"], "", "the warning needs a Code", files.Position(node.Pos()))
			}
		}
	}

	assert.Greater(t, warnings, 0)
}

// fieldsSetBy returns the source text of each field that node sets, if it is a composite literal or a case of a switch.
func fieldsSetBy(node ast.Node) map[string]string {
	fields := make(map[string]string)
	switch node := node.(type) {
	case *ast.CompositeLit:
		for _, element := range node.Elts {
			if field, ok := element.(*ast.KeyValueExpr); ok {
				fields[types.ExprString(field.Key)] = types.ExprString(field.Value)
			}
		}
	case *ast.CaseClause:
		for _, statement := range node.Body {
			if assignment, ok := statement.(*ast.AssignStmt); ok {
				_, field, _ := strings.Cut(types.ExprString(assignment.Lhs[0]), ".")
				fields[field] = types.ExprString(assignment.Rhs[0])
			}
		}
	}

	return fields
}

func TestCodeNamesAreUnique(t *testing.T) {
	t.Parallel()
	seen := make(map[Code]bool)
	for _, known := range knownCodes {
		assert.False(t, seen[known.name], known.name)
		seen[known.name] = true
	}
}

// The manual groups the codes by area, so their order is up to the page.
func TestManualListsAllCodes(t *testing.T) {
	t.Parallel()
	page, err := os.ReadFile("../../../../docs/reference/doctor.md")
	require.NoError(t, err)
	_, section, _ := strings.Cut(string(page), "\n## Codes\n")

	for _, known := range knownCodes {
		row := fmt.Sprintf("\n| `%s%s` | %s |\n", known.name, known.subject, known.meaning)
		assert.Equal(t, strings.Count(section, row), 1, "the page needs this row once", row)
	}

	assert.Equal(t, strings.Count(section, "\n| `"), len(knownCodes), "the page needs one row per code")
}
