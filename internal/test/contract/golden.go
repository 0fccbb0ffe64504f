package contract

import (
	"os"
	"path/filepath"
	"testing"
)

// Golden fails the test if got differs from the named file in testdata. With -update, it writes the file instead.
func Golden(t *testing.T, name, got string) {
	t.Helper()
	path := filepath.Join("testdata", name)
	if *Update {
		if err := os.WriteFile(path, []byte(got), 0o644); err != nil {
			t.Fatal(err)
		}
	}

	want, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}

	if got != string(want) {
		t.Errorf("the output differs from %s: run this test with -update, and review the diff", path)
	}
}
