package doctor

import (
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/clitest"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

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
