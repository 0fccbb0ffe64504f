package repotest_test

import (
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"os"
	"path"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

const modulePath = "github.com/lockkeeper/lockkeeper"

// arrows says which packages of this repository a package may import. A name stands for that package
// and all below it, "." for the root package alone. A package may always import those in its own row's
// "from", and tests may also import inTests. No other package imports lab, and only lab imports cmd.
var arrows = []struct{ from, to string }{
	{".", "internal/logging internal/lock/lockproto internal/lock/clock internal/lock/tasks internal/redis/transport internal/lock/core internal/redis/breaker internal/redis/script internal/redis/replication internal/backoff"},
	{"internal/lock/core", ""},
	{"internal/flushstate", ""},
	{"internal/schedulerules", "internal/lock/core"},
	{"internal/test/repotest", "internal/lock/lockproto"},
	{"internal/redis/script", "internal/lock/core"},
	{"internal/redis/breaker", "internal/redis/script"},
	{"internal/redis/replication", "internal/redis/breaker internal/backoff internal/redis/script"},
	{"internal/backoff", ""},
	{"internal/lock/clock", "internal/lock/core internal/backoff"},
	{"internal/lock/tasks", ""},
	{"internal/logging", ""},
	{"internal/lock/lockproto", "internal/lock/core internal/redis/script"},
	{"internal/redis/transport", "internal/lock/clock internal/lock/tasks internal/lock/core internal/redis/breaker internal/redis/script internal/redis/replication internal/backoff"},
	{"internal/setting", ""},
	{"internal/text", ""},
	{"internal/keyspace", ". flush internal/lock/core"},
	{"internal/admin/foreign", ". internal/lock/core internal/redis/script internal/text internal/keyspace"},
	{"internal/admin/monitor", ". flush schedule internal/lock/core internal/flushstate internal/schedulerules internal/redis/script internal/backoff internal/text internal/keyspace internal/admin/foreign"},
	{"internal/admin/operate", ". flush schedule internal/flushstate internal/redis/script internal/text internal/admin/monitor"},
	{"internal/admin/web", ". flush schedule internal/admin/foreign internal/admin/monitor internal/admin/operate internal/text"},
	{"dashboard", ". schedule internal/logging internal/admin/monitor internal/admin/web"}, // its tests run a schedule
	{"internal/test/redistest", ". internal"},
	{"internal/test/binarytest", ". adapters/goredisconn internal/test/redistest internal/test/testcost internal/test/assert internal/test/require"},
	{"internal/memredis", "."},
	{"internal/test/assert", ""},
	{"internal/test/require", "internal/test/assert"},
	{"internal/test/testcost", ""},
	{"internal/test/sqltest", "internal/test/testcost"},
	{"internal/store", "sqlfence"},
	{"internal/test/storetest", ". sqlfence internal/store internal/test/sqltest internal/test/assert internal/test/require"},
	{"lockkeepertest", ". internal flush schedule sqlfence"}, // its tests run a flush and a schedule
	{"sqlfence", ". internal/flushstate"},
	{flushtest, ". flush sqlfence adapters/goredisconn internal/redis/script internal/test/redistest internal/store internal/test/storetest internal/test/assert internal/test/require"},
	{"flush/internal/lists", ""},
	{"flush/internal/value", ""},
	{"flush/internal/rows", "flush/internal/value internal/setting flush/internal/lists"},
	{"flush/internal/usersql", "flush/internal/value internal/setting"},
	{"flush/internal/dialect", "sqlfence flush/internal/usersql flush/internal/value flush/internal/lists internal/setting"},
	{"flush/internal/source", ". internal/lock/core internal/flushstate internal/redis/script internal/redis/replication internal/backoff flush/internal/rows flush/internal/value flush/internal/lists"},
	{"flush/internal/ledger", "internal/flushstate internal/redis/script internal/backoff flush/internal/rows flush/internal/source flush/internal/lists"},
	{"flush/internal/sample", ". internal/redis/script internal/text flush/internal/route flush/internal/rows flush/internal/value flush/internal/lists"},
	{"flush/internal/draft", ". internal/text flush/internal/sample flush/internal/dialect flush/internal/route flush/internal/rows flush/internal/value flush/internal/lists"},
	{"flush/internal/route", "flush/internal/dialect flush/internal/ledger flush/internal/rows flush/internal/value flush/internal/lists"},
	{"flush/internal/job", "sqlfence flush/internal/ledger flush/internal/route flush/internal/rows flush/internal/source flush/internal/lists"},
	{"flush/internal/batch", "flush/internal/dialect flush/internal/job flush/internal/ledger flush/internal/route flush/internal/rows flush/internal/source flush/internal/value"},
	{"flush/internal/retry", "flush/internal/batch flush/internal/dialect flush/internal/ledger flush/internal/route flush/internal/rows"},
	{"flush/internal/sizing", "flush/internal/batch flush/internal/route"},
	{"flush/internal/guard", "sqlfence internal/flushstate internal/redis/script internal/backoff flush/internal/dialect flush/internal/job flush/internal/ledger flush/internal/meaning flush/internal/route flush/internal/source flush/internal/lists"},
	{"flush/internal/sink", "sqlfence internal/flushstate internal/redis/script internal/backoff flush/internal/batch flush/internal/dialect flush/internal/job flush/internal/retry flush/internal/route flush/internal/rows flush/internal/source flush/internal/lists"},
	{"flush/internal/take", "sqlfence internal/flushstate internal/redis/script flush/internal/batch flush/internal/dialect flush/internal/job flush/internal/ledger flush/internal/retry flush/internal/route flush/internal/rows flush/internal/source flush/internal/lists"},
	{"flush/internal/meaning", "internal/redis/script flush/internal/batch flush/internal/dialect flush/internal/job flush/internal/ledger flush/internal/route flush/internal/rows flush/internal/take flush/internal/value"},
	{"flush/internal/scan", "internal/redis/script internal/backoff flush/internal/guard flush/internal/job flush/internal/ledger flush/internal/route flush/internal/rows flush/internal/source flush/internal/take flush/internal/lists"},
	{"flush/internal/reconcile", "internal/redis/script flush/internal/batch flush/internal/dialect flush/internal/guard flush/internal/job flush/internal/ledger flush/internal/meaning flush/internal/route flush/internal/rows flush/internal/sink flush/internal/source flush/internal/take flush/internal/value flush/internal/lists"},
	{"flush/internal/worker", "sqlfence internal/flushstate internal/backoff flush/internal/batch flush/internal/dialect flush/internal/guard flush/internal/job flush/internal/ledger flush/internal/meaning flush/internal/retry flush/internal/route flush/internal/rows flush/internal/scan flush/internal/sink flush/internal/sizing flush/internal/source flush/internal/take flush/internal/value flush/internal/lists"},
	{"flush", ". sqlfence internal/logging internal/lock/core internal/flushstate internal/redis/script internal/backoff internal/setting"},
	{"schedule/internal/cron", ""},
	{"schedule/internal/jobstore", ". internal/lock/core internal/schedulerules internal/redis/script internal/redis/replication schedule/internal/cron"},
	{"schedule", ". internal/flushstate internal/logging internal/lock/core internal/schedulerules internal/redis/script internal/redis/replication internal/backoff"},
	{"adapters/gocronlock", ". internal/redis/script"},
	{"adapters/goredisconn", ". internal/lock/core internal/redis/breaker internal/redis/script internal/backoff"},
	{"adapters/otellockkeeper", "."},
	{"adapters/redigoconn", ". internal/redis/breaker internal/redis/script"},
	{"adapters/rueidisconn", ". internal/redis/breaker internal/redis/script internal/backoff"},
	{"adapters", ". internal/redis/breaker internal/test/redistest internal/redis/script"}, // imported only by the tests of all adapters together
	{"gocronlock", ". adapters/gocronlock"},                                                // the former paths of the adapters
	{"goredisconn", "adapters/goredisconn"},
	{"rueidisconn", "adapters/rueidisconn"},
	{clitest, ". flush adapters internal/test/binarytest internal/test/testcost internal/test/redistest cmd/lockkeeper/internal/cli internal/store internal/test/assert internal/test/require"},
	{"cmd/lockkeeper/internal/cli", ". adapters cmd/lockkeeper/internal/child cmd/lockkeeper/internal/config cmd/lockkeeper/internal/textfile internal/flushstate internal/redis/breaker internal/redis/script internal/setting internal/store internal/text internal/admin/monitor"},
	{"cmd", ". sqlfence flush schedule adapters internal/lock/core internal/lock/lockproto internal/flushstate internal/schedulerules internal/redis/script internal/redis/replication internal/backoff internal/store internal/text internal/keyspace internal/admin/foreign internal/admin/monitor internal/admin/operate internal/admin/web internal/setting"},
	{"examples", ". flush sqlfence adapters/goredisconn"},
	{"packaging", "."},
	{"lab", ". sqlfence flush schedule adapters internal lockkeepertest cmd"},
}

const inTests = "lockkeepertest internal/test internal/memredis adapters/goredisconn internal/store internal/lock/core internal/flushstate internal/redis/script internal/admin/monitor"

// clitest is for tests only, as inTests are, but needs packages below cmd.
const clitest = "cmd/lockkeeper/internal/clitest"

// flushtest is for tests only, too. It links the SQL drivers, which makes each package that uses it slower to test.
const flushtest = "flush/internal/flushtest"

// The tests of withFlushtest run whole jobs, and may also import inFlushTests.
const (
	withFlushtest = "flush/internal/batch flush/internal/guard flush/internal/meaning flush/internal/reconcile flush/internal/scan flush/internal/sink flush/internal/source flush/internal/take flush/internal/worker"
	inFlushTests  = ". flush sqlfence"
)

// lean are the packages that need only the standard library, except for their tests. A program that
// imports only these downloads nothing else.
const lean = ". internal/logging internal/lock/lockproto internal/lock/clock internal/lock/tasks internal/redis/transport internal/redis/breaker internal/lock/core internal/flushstate internal/schedulerules internal/redis/script internal/redis/replication internal/backoff internal/setting internal/text internal/keyspace internal/admin/foreign internal/admin/monitor internal/admin/operate internal/admin/web dashboard internal/test/assert internal/test/require internal/test/redistest internal/test/sqltest sqlfence flush schedule packaging"

// In internal/lock/core, internal/flushstate and pureFiles nothing may wait, read a clock, do I/O or depend on chance.
const (
	pureFiles   = "flush/internal/retry flush/internal/sizing internal/redis/replication/primary.go internal/redis/replication/sentinel_view.go internal/redis/script/error_class.go"
	coreImports = "context sync net os math/rand crypto/rand" // and the packages below them
	coreTime    = "Now Sleep After AfterFunc NewTimer NewTicker Tick Since Until"
)

// checks are all the rules about Go files; each returns its violations.
var checks = []func([]source) []string{
	checkStandardLibraryOnly, checkArrows, checkCore, // in this file
	checkTextFiles,
	checkBulkTests,                                 // in testcost_test.go
	checkDatabaseHomes,                             // in dialects_test.go
	checkBudgets, checkNames, checkPackageComments, // in budgets_test.go
}

func TestBorders(t *testing.T) {
	sources := repository(t)
	for _, check := range checks {
		for _, violation := range check(sources) {
			t.Error(violation)
		}
	}
	mod, err := os.ReadFile("go.mod")
	require.NoError(t, err)
	for _, violation := range checkGoMod("go.mod", string(mod)) {
		t.Error(violation)
	}
}

// A source is one parsed Go file.
type source struct {
	path string // from the root of the repository, with slashes
	text string
	fset *token.FileSet
	file *ast.File
}

func (s source) dir() string  { return path.Dir(s.path) }
func (s source) isTest() bool { return strings.HasSuffix(s.path, "_test.go") }

// violation says where a rule is broken, and which.
func (s source) violation(pos token.Pos, format string, args ...any) string {
	return fmt.Sprintf("%s:%d: %s", s.path, s.fset.Position(pos).Line, fmt.Sprintf(format, args...))
}

// parse reads a Go file that is in memory.
func parse(t *testing.T, name, text string) source {
	t.Helper()
	fset := token.NewFileSet()
	file, err := parser.ParseFile(fset, name, text, parser.ParseComments|parser.SkipObjectResolution)
	require.NoError(t, err)
	return source{path: name, text: text, fset: fset, file: file}
}

// repository parses all Go files of all modules.
func repository(t *testing.T) []source {
	t.Helper()
	var sources []source
	root := os.DirFS(".")
	err := fs.WalkDir(root, ".", func(name string, entry fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		base := entry.Name()
		if entry.IsDir() {
			if name != "." && (strings.HasPrefix(base, ".") || base == "testdata" || base == "node_modules") {
				return fs.SkipDir
			}
			return nil
		}
		if !strings.HasSuffix(base, ".go") {
			return nil
		}
		text, err := fs.ReadFile(root, name)
		if err == nil {
			sources = append(sources, parse(t, name, string(text)))
		}
		return err
	})
	require.NoError(t, err)
	if !slices.ContainsFunc(sources, func(s source) bool { return s.path == "conn.go" }) {
		t.Fatalf("conn.go is not among the %d files found: the test looks in the wrong place", len(sources))
	}
	return sources
}

// within reports whether a package is one of those named, or below one.
func within(dir, names string) bool {
	return slices.ContainsFunc(strings.Fields(names), func(name string) bool {
		return dir == name || name != "." && strings.HasPrefix(dir, name+"/")
	})
}

// ours returns the folder of an imported package of this repository.
func ours(importPath string) (dir string, ok bool) {
	if importPath == modulePath {
		return ".", true
	}
	return strings.CutPrefix(importPath, modulePath+"/")
}

// imported returns the import path of a spec.
func imported(spec *ast.ImportSpec) string {
	name, _ := strconv.Unquote(spec.Path.Value) // the parser has checked it
	return name
}

func checkStandardLibraryOnly(sources []source) (violations []string) {
	for _, s := range sources {
		if s.isTest() || !within(s.dir(), lean) || s.dir() == flushtest {
			continue
		}
		for _, spec := range s.file.Imports {
			name := imported(spec)
			first, _, _ := strings.Cut(name, "/")
			if _, ok := ours(name); !ok && (strings.Contains(first, ".") || name == "C") {
				violations = append(violations, s.violation(spec.Pos(),
					"imports %s: package %s needs nothing but the standard library", name, s.dir()))
			}
		}
	}
	return violations
}

func checkArrows(sources []source) (violations []string) {
	for _, s := range sources {
		row := slices.IndexFunc(arrows, func(a struct{ from, to string }) bool { return within(s.dir(), a.from) })
		if row < 0 {
			violations = append(violations, s.violation(s.file.Package,
				"package %s has no row in the table of arrows in borders_test.go", s.dir()))
			continue
		}
		allowed := arrows[row].from + " " + arrows[row].to
		if s.isTest() {
			allowed += " " + inTests
		}
		if s.isTest() && within(s.dir(), withFlushtest) {
			allowed += " " + inFlushTests
		}
		for _, spec := range s.file.Imports {
			if dir, ok := ours(imported(spec)); ok && (!within(dir, allowed) || (dir == clitest || dir == flushtest) && !s.isTest()) {
				violations = append(violations, s.violation(spec.Pos(),
					"%s must not import %s: the table of arrows in borders_test.go does not have it", s.dir(), dir))
			}
		}
	}
	return violations
}

// checkTextFiles makes the binary read files through textfile, which handles all usual encodings.
// Package child reads files of the system.
func checkTextFiles(sources []source) (violations []string) {
	const exempt = "cmd/lockkeeper/internal/textfile cmd/lockkeeper/internal/child " + clitest
	for _, s := range sources {
		if s.isTest() || !within(s.dir(), "cmd") || within(s.dir(), exempt) {
			continue
		}
		ast.Inspect(s.file, func(n ast.Node) bool {
			if call, ok := n.(*ast.SelectorExpr); ok {
				pkg, _ := call.X.(*ast.Ident)
				if pkg != nil && slices.Contains([]string{"os.ReadFile", "os.Open", "io.ReadAll"}, pkg.Name+"."+call.Sel.Name) {
					violations = append(violations, s.violation(n.Pos(), "uses %s.%s: read files with package textfile", pkg.Name, call.Sel.Name))
				}
			}
			return true
		})
	}
	return violations
}

func checkCore(sources []source) (violations []string) {
	for _, s := range sources {
		if s.isTest() || !within(s.dir(), "internal/lock/core internal/flushstate") && !within(s.path, pureFiles) {
			continue
		}
		timeName := ""
		for _, spec := range s.file.Imports {
			name := imported(spec)
			if within(name, coreImports) {
				violations = append(violations, s.violation(spec.Pos(), "imports %s: the core is pure", name))
			}
			if name == "time" {
				timeName = "time"
				if spec.Name != nil {
					timeName = spec.Name.Name
				}
			}
		}
		if timeName == "." {
			violations = append(violations, s.violation(s.file.Package, "imports time with a dot: its clock would go unseen"))
		}
		ast.Inspect(s.file, func(n ast.Node) bool {
			switch n := n.(type) {
			case *ast.GoStmt:
				violations = append(violations, s.violation(n.Pos(), "starts a goroutine: the core is pure"))
			case *ast.SelectorExpr: // a call, or the function used as a value
				if pkg, ok := n.X.(*ast.Ident); ok && pkg.Name == timeName && within(n.Sel.Name, coreTime) {
					violations = append(violations, s.violation(n.Pos(), "uses time.%s: the core is pure", n.Sel.Name))
				}
			}
			return true
		})
	}
	return violations
}

// checkGoMod finds the directives for which go install refuses a module:
// https://go.dev/ref/mod#go-install
func checkGoMod(name, text string) (violations []string) {
	n := 0
	for line := range strings.Lines(text) {
		n++
		if word, _, _ := strings.Cut(strings.TrimSpace(line), " "); word == "replace" || word == "exclude" {
			violations = append(violations, fmt.Sprintf("%s:%d: has a line with %s: go install refuses such a module", name, n, word))
		}
	}
	return violations
}
