package doctor

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/clitest"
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
	paths, err := filepath.Glob("check*.go")
	require.NoError(t, err)

	for _, path := range paths {
		source, err := os.ReadFile(path)
		require.NoError(t, err)
		assert.False(t, strings.Contains(string(source), "problem(Warning"), path, "must call warning instead")
	}
}

func TestCodeNamesAreUnique(t *testing.T) {
	t.Parallel()
	seen := make(map[Code]bool)
	for _, known := range knownCodes {
		assert.False(t, seen[known.name], known.name)
		seen[known.name] = true
	}
}

func TestManualListsAllCodes(t *testing.T) {
	t.Parallel()
	const path = "../../../../docs/reference/doctor.md"
	const header = "| Code | Warning |\n|---|---|\n"
	page, err := os.ReadFile(path)
	require.NoError(t, err)
	prose, _, _ := strings.Cut(string(page), header)

	var table strings.Builder
	for _, known := range knownCodes {
		fmt.Fprintf(&table, "| `%s%s` | %s |\n", known.name, known.subject, known.meaning)
	}

	clitest.AssertGoldenAt(t, path, prose+header+table.String())
}
