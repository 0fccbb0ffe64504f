package contract

import (
	"errors"
	"flag"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// Update is the -update flag, which contract lists share with golden files.
var Update = flag.Bool("update", false, "write the golden files, and append new names to the contract lists")

// Check fails the test if the code has lost a line of testdata/contract.txt, or has one that the file lacks.
func Check(t *testing.T, lines ...[]string) {
	t.Helper()
	if err := compare("testdata/contract.txt", slices.Concat(lines...), *Update); err != nil {
		t.Error(err)
	}
}

// Text returns the line for a text that other releases hash, or search for in stored data.
func Text(label, text string) []string {
	return []string{fmt.Sprintf("text %s %q", label, text)}
}

func compare(path string, current []string, update bool) error {
	file, err := os.ReadFile(path)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}

	promised := strings.FieldsFunc(string(file), func(r rune) bool { return r == '\n' || r == '\r' })
	if lost := without(promised, current); len(lost) > 0 {
		return fmt.Errorf("the compatibility contract is broken, because the code has lost or changed these lines of %s:\n\t%s\n"+
			"Users' programs, stored data or the previous release may depend on them. Restore them, or for an intended break, "+
			"delete them and add the upgrade step to CHANGELOG.md. See docs/internals/compatibility.md",
			path, strings.Join(lost, "\n\t"))
	}

	added := without(current, promised)
	if len(added) == 0 {
		return nil
	}

	if !update {
		return fmt.Errorf("the compatibility contract in %s lacks these lines:\n\t%s\n"+
			"Once they are released, changing them is a break. To add them, run this package's tests with -run TestContract -update",
			path, strings.Join(added, "\n\t"))
	}

	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		return err
	}

	return os.WriteFile(path, []byte(strings.Join(slices.Concat(promised, added), "\n")+"\n"), 0o644)
}

// without returns the distinct lines that others lacks, sorted.
func without(lines, others []string) []string {
	sorted := slices.Compact(slices.Sorted(slices.Values(lines)))
	return slices.DeleteFunc(sorted, func(line string) bool { return slices.Contains(others, line) })
}
