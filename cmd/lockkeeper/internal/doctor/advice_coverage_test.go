package doctor_test

import (
	"go/ast"
	"go/format"
	"go/parser"
	"go/token"
	"go/types"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

func TestEachFindingWithRedisCommandHasAdviceCase(t *testing.T) {
	t.Parallel()
	cases := make(map[string]int)
	for _, tt := range adviceCases {
		if tt.printedBy != "" {
			cases[tt.printedBy]++
		}
	}

	findings := countFindingsWithRedisCommands(t)

	for function, n := range findings {
		assert.GreaterOrEqual(t, cases[function], n, "adviceCases needs a case for each finding with a command in", function)
	}
	for function := range cases {
		assert.Greater(t, findings[function], 0, "a case names a function that prints no Redis command:", function)
	}
}

// A command counts as one for Redis, unless its source shows that it is for a shell or its function is listed here.
var (
	shellCommand = regexp.MustCompile(`^\[\]string\{(f\.FlushOrigin\.Command\(|f\.CommandBuilder\.Line\(|f\.doctorCommand\(|"[a-z])`)

	// These get shell commands and SQL from variables, copy commands, or set the Commands of ACL requirements.
	otherCommands = regexp.MustCompile(`^check_(database|job|status)\.go | (checkSentinel|replaceConfigSet|requiredPermissions)$`)

	// A Redis command that is spelled out counts even there.
	redisCommand = regexp.MustCompile(`acl\.Grant|\{"[A-Z]|"[A-Z]{3,} `)
	sqlStatement = regexp.MustCompile(`"(PRAGMA|ALTER|CREATE|GRANT|SELECT) `)
)

// countFindingsWithRedisCommands returns, by function, the number of places that set Finding.Commands for redis-cli.
func countFindingsWithRedisCommands(t *testing.T) map[string]int {
	paths, err := filepath.Glob("*.go")
	require.NoError(t, err)

	counts := make(map[string]int)
	files := token.NewFileSet()
	for _, path := range slices.DeleteFunc(paths, func(path string) bool { return strings.HasSuffix(path, "_test.go") }) {
		file, err := parser.ParseFile(files, path, nil, 0)
		require.NoError(t, err)

		function := ""
		for node := range ast.Preorder(file) {
			if declaration, ok := node.(*ast.FuncDecl); ok {
				function = declaration.Name.Name
			}

			value := commandsSetBy(node)
			if value == nil {
				continue
			}

			var source strings.Builder
			require.NoError(t, format.Node(&source, files, value))
			isSpelledOut := redisCommand.MatchString(source.String()) && !sqlStatement.MatchString(source.String())
			isOther := shellCommand.MatchString(source.String()) || otherCommands.MatchString(path+" "+function)
			if isSpelledOut || !isOther {
				counts[function]++
			}
		}
	}

	return counts
}

// commandsSetBy returns the value that node gives to a Commands field, or nil.
func commandsSetBy(node ast.Node) ast.Expr {
	switch n := node.(type) {
	case *ast.KeyValueExpr:
		if types.ExprString(n.Key) == "Commands" {
			return n.Value
		}
	case *ast.AssignStmt:
		for i, target := range n.Lhs {
			if field, ok := target.(*ast.SelectorExpr); ok && field.Sel.Name == "Commands" {
				return n.Rhs[min(i, len(n.Rhs)-1)]
			}
		}
	}

	return nil
}
