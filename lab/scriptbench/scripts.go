package main

import (
	"errors"
	"fmt"
	"go/ast"
	"go/constant"
	"go/parser"
	"go/token"
	"go/types"
	"io/fs"
	"os"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/lock/lockproto"
	"github.com/lockkeeper/lockkeeper/internal/redis/script"
)

// load returns the scripts below root by their file names, and all cases. A script without a case is an
// error.
func load(root string) (map[string]*script.Script, []benchCase, error) {
	files := os.DirFS(root)
	scripts, err := readScripts(files)
	if err != nil {
		return nil, nil, err
	}

	l := limits{files: files}
	cases := slices.Concat(lockCases(&l), sharerCases(&l), allCases(&l), flushCases(&l), scheduleCases(&l), foreignCases(&l), pipelineCases(&l))
	return scripts, cases, errors.Join(l.err, checkCases(scripts, cases))
}

// checkCases returns an error that names the scripts without a case and the cases without a script.
func checkCases(scripts map[string]*script.Script, cases []benchCase) error {
	var errs []error
	measured := make(map[string]bool)
	for _, c := range cases {
		measured[c.script] = true
		if scripts[c.script] == nil {
			errs = append(errs, fmt.Errorf("%s has a case, but is no script", c.script))
		}
	}

	for name := range scripts {
		if !measured[name] {
			errs = append(errs, fmt.Errorf("%s has no case in lab/scriptbench", name))
		}
	}

	return errors.Join(errs...)
}

// readScripts reads all scripts. A file without flags is only a part that other scripts include.
func readScripts(files fs.FS) (map[string]*script.Script, error) {
	scripts := make(map[string]*script.Script)
	for _, pattern := range []string{"internal/lock/lockproto/lua/*.lua", "*/lua/*.lua", "adapters/*/lua/*.lua", "*/internal/*/lua/*.lua", "internal/admin/foreign/lua/*.lua"} {
		names, err := fs.Glob(files, pattern)
		if err != nil {
			return nil, err
		}

		for _, name := range names {
			dir, base, _ := strings.Cut(strings.TrimSuffix(name, ".lua"), "/lua/")
			pkg, err := fs.Sub(files, dir)
			if err != nil {
				return nil, err
			}

			text := script.Text(pkg, base)
			if dir == lockDir {
				text = lockproto.Settings{FenceTTL: time.Minute}.Text(base) // any FenceTTL costs the same
			}

			if strings.Contains(text, "\n-- flags:") {
				scripts[name] = script.New(text)
			}
		}
	}

	return scripts, nil
}

// limits reads constants of the product from its Go files, because other packages can't import them. The
// cases go up to these limits.
type limits struct {
	files fs.FS
	err   error // names the constants that do not exist
}

// of returns the named constant of the package in dir.
func (l *limits) of(dir, name string) int {
	sources, err := fs.Glob(l.files, path.Join(dir, "*.go"))
	for _, source := range sources {
		var text []byte
		if text, err = fs.ReadFile(l.files, source); err != nil {
			break
		}

		file, _ := parser.ParseFile(token.NewFileSet(), source, text, parser.SkipObjectResolution) // the compiler reports syntax errors
		if n := valueOf(file, name); n > 0 {
			return n
		}
	}

	l.err = errors.Join(l.err, err, fmt.Errorf("package %s has no constant %s, which is a limit of its scripts", dir, name))
	return 1
}

// valueOf returns the named constant of a file, or 0.
func valueOf(file *ast.File, name string) (n int) {
	ast.Inspect(file, func(node ast.Node) bool {
		spec, ok := node.(*ast.ValueSpec)
		if !ok || len(spec.Values) != 1 || spec.Names[0].Name != name {
			return true
		}

		value, err := types.Eval(token.NewFileSet(), nil, token.NoPos, types.ExprString(spec.Values[0]))
		if err == nil && value.Value != nil && value.Value.Kind() == constant.Int {
			exact, _ := constant.Int64Val(value.Value)
			n = int(exact)
		}

		return false
	})
	return n
}
