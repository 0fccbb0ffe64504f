package repotest_test

import (
	"go/ast"
	"path"
	"slices"
	"strings"
)

// maxFuncLines is the size limit for functions, except in tests and generated files.
const maxFuncLines = 100

// vagueNames are directory names that say nothing about the content.
var vagueNames = []string{"util", "common", "types", "helpers"}

func checkSizeLimits(sources []source) (violations []string) {
	for _, s := range sources {
		if s.isTest() || ast.IsGenerated(s.file) {
			continue
		}
		ast.Inspect(s.file, func(n ast.Node) bool {
			name := "a function literal"
			switch n := n.(type) {
			case *ast.FuncDecl:
				name = n.Name.Name
			case *ast.FuncLit:
			default:
				return true
			}
			lines := s.fset.Position(n.End()).Line - s.fset.Position(n.Pos()).Line + 1
			if lines > maxFuncLines {
				violations = append(violations, s.violation(n.Pos(),
					"%s has %d lines, the limit is %d", name, lines, maxFuncLines))
			}
			return false // nested literals count toward the enclosing function
		})
	}
	return violations
}

func checkDirectoryNames(sources []source) (violations []string) {
	seen := map[string]bool{}
	for _, s := range sources {
		for part := range strings.SplitSeq(s.dir(), "/") {
			if slices.Contains(vagueNames, part) && !seen[s.dir()] {
				seen[s.dir()] = true
				violations = append(violations, s.violation(s.file.Package,
					"a directory must not be named %s: name it after its contents", part))
			}
		}
	}
	return violations
}

// checkPackageComments requires a doc.go with the package comment in every package. A command may have
// the comment in any of its files.
func checkPackageComments(sources []source) (violations []string) {
	first := map[string]source{}
	documented := map[string]bool{}
	for _, s := range sources {
		if s.isTest() {
			continue
		}
		if _, ok := first[s.dir()]; !ok {
			first[s.dir()] = s
		}
		isMain := s.file.Name.Name == "main"
		if s.file.Doc.Text() != "" && (isMain || path.Base(s.path) == "doc.go") {
			documented[s.dir()] = true
		}
	}

	for dir, s := range first {
		if !documented[dir] {
			violations = append(violations, s.violation(s.file.Package,
				"package %s has no doc.go with a package comment", s.file.Name.Name))
		}
	}
	slices.Sort(violations)
	return violations
}
