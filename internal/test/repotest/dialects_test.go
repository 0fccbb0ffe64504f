package repotest_test

import (
	"go/ast"
	"go/token"
	"path"
	"regexp"
	"strconv"
	"strings"
)

const (
	dialectDir = "flush/internal/dialect"
	usersqlDir = "flush/internal/usersql"
	serverList = dialectDir + "/servers.go" // the only shared file that names databases
)

// databaseSpecific matches the names, catalogs, error codes, types and SQL that belong to one database.
var databaseSpecific = regexp.MustCompile(`(?i:postgres|mysql|mariadb|sqlite|innodb|\bpg_|information_schema|pragma_|utf8mb|@@)` +
	`|^(\d{4}|[0-9FHPX][0-9AVX][0-9P]\d\d)$` +
	`|\b(?i:bytea|jsonb|timestamptz|datetime|tinyint|varchar|varbinary|[a-z]*blob)\b|^(?i:numeric|money|real|double)$` +
	`|\w::\w|ON DUPLICATE|INSERT IGNORE|AUTO_?INCREMENT|SET (LOCAL|STATEMENT)|set_config|unnest`)

// checkDialectIsolation confines database-specific code to the files of package dialect that are named after that
// database. Other files must use the interface. Likewise, only package value may distinguish the kinds of merge.
func checkDialectIsolation(sources []source) (violations []string) {
	var files []source
	for _, s := range sources {
		if (s.dir() == dialectDir || s.dir() == usersqlDir) && !s.isTest() && s.path != serverList {
			files = append(files, s)
		}
	}

	databaseOf := databasesByFile(files)
	owners := make(map[string]string) // the database whose files declare each name
	for _, s := range files {
		for _, name := range declaredNames(s.file) {
			if home := databaseOf[s.path]; home != "" && name != "_" {
				owners[name] = home
			}
		}
	}
	for _, s := range files {
		ast.Inspect(s.file, func(n ast.Node) bool {
			why := findMergeKind(n)
			if why == "" && databaseOf[s.path] == "" {
				why = findDatabaseDependency(n)
			}
			if ident, ok := n.(*ast.Ident); ok && s.dir() == dialectDir {
				if owner := owners[ident.Name]; owner != "" && owner != databaseOf[s.path] {
					why = "uses " + ident.Name + ", which belongs to " + owner
				}
			}
			if why != "" {
				violations = append(violations, s.violation(n.Pos(), "%s", why))
			}
			return why == ""
		})
	}
	return violations
}

// databasesByFile maps database-specific files to their database. A database is a type with the method facts.
func databasesByFile(files []source) map[string]string {
	factsMethod := regexp.MustCompile(`(?m)^func \((?:\w+ )?(\w+)\) facts\(`)
	databaseOf := make(map[string]string)
	for _, s := range files {
		for _, match := range factsMethod.FindAllStringSubmatch(s.text, -1) {
			for _, other := range files {
				if strings.HasPrefix(path.Base(other.path), match[1]) {
					databaseOf[other.path] = match[1]
				}
			}
		}
	}
	return databaseOf
}

// declaredNames returns the functions, types, variables and constants of a file.
func declaredNames(file *ast.File) (names []string) {
	ast.Inspect(file, func(n ast.Node) bool {
		switch n := n.(type) {
		case *ast.File, *ast.GenDecl:
			return true
		case *ast.FuncDecl:
			if n.Recv == nil {
				names = append(names, n.Name.Name)
			}
		case *ast.TypeSpec:
			names = append(names, n.Name.Name)
		case *ast.ValueSpec:
			for _, name := range n.Names {
				names = append(names, name.Name)
			}
		}
		return false
	})
	return names
}

// findDatabaseDependency says how a node of a shared file depends on one database, or returns "".
func findDatabaseDependency(n ast.Node) string {
	switch n := n.(type) {
	case *ast.Ident:
		if databaseSpecific.MatchString(n.Name) {
			return "has the name " + n.Name + " of one database"
		}
	case *ast.BasicLit:
		if text, err := strconv.Unquote(n.Value); err == nil && databaseSpecific.MatchString(text) {
			return "has the text " + databaseSpecific.FindString(text) + " of one database"
		}
	case *ast.TypeAssertExpr:
		if selects(n.X, "server") || selects(n.X, "native") {
			return "branches on the database type"
		}
	case *ast.BinaryExpr:
		if (n.Op == token.EQL || n.Op == token.NEQ) && (selects(n.X, "server") || selects(n.Y, "server")) {
			return "branches on the database type"
		}
	}
	return ""
}

func findMergeKind(n ast.Node) string {
	selector, isSelector := n.(*ast.SelectorExpr)
	if !isSelector || !(selects(selector, "Add") || selects(selector, "Max") || selects(selector, "First")) {
		return ""
	}
	if pkg, isName := selector.X.(*ast.Ident); isName && pkg.Name == "value" {
		return "names the merge " + selector.Sel.Name + ": call a method of value.Merge instead"
	}
	return ""
}

func selects(e ast.Expr, field string) bool {
	selector, isSelector := e.(*ast.SelectorExpr)
	return isSelector && selector.Sel.Name == field
}
