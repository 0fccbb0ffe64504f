package repotest_test

import (
	"slices"
	"strings"
	"testing"
)

// A user's go mod tidy also downloads what the tests of an imported package import: https://go.dev/ref/mod#go-mod-tidy.
// The root's examples need gopher-lua, through lockkeepertest, and its other tests must add nothing to that.
func TestRootsTestsNeedOnlyLua(t *testing.T) {
	sources := parseRepository(t)

	reached := []string{"."}
	for i := 0; i < len(reached); i++ {
		for _, s := range sources {
			if s.dir() != reached[i] || s.isTest() && s.dir() != "." {
				continue
			}
			for _, spec := range s.file.Imports {
				name := importPathOf(spec)
				host, _, _ := strings.Cut(name, "/")
				dir, isOurs := localDir(name)
				switch {
				case isOurs && !slices.Contains(reached, dir):
					reached = append(reached, dir)
				case !isOurs && strings.Contains(host, ".") && !within(name, "github.com/yuin/gopher-lua"):
					t.Error(s.violation(spec.Pos(), "imports %s: the root's tests would make users download it", name))
				}
			}
		}
	}
}

// Any other import, even in a test, could add valkey-go to the binary, to make test or to a go-redis user's go.sum.
func TestOnlyItsAdapterImportsValkeyGo(t *testing.T) {
	const valkeyPackages = "github.com/valkey-io/valkey-go " + modulePath + "/adapters/valkeyconn"
	for _, s := range parseRepository(t) {
		if within(s.dir(), "adapters/valkeyconn lab") {
			continue
		}
		for _, spec := range s.file.Imports {
			if name := importPathOf(spec); within(name, valkeyPackages) {
				t.Error(s.violation(spec.Pos(), "imports %s: only adapters/valkeyconn and lab may use valkey-go", name))
			}
		}
	}
}
