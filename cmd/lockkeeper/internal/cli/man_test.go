package cli

import (
	"os"
	"testing"

	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
	"github.com/spf13/cobra"
)

// Characters with a meaning in troff appear as they are, and indented lines stay as they are.
func TestPage(t *testing.T) {
	want, err := os.ReadFile("testdata/page.1")
	require.NoError(t, err)
	c := &cobra.Command{Use: "x", Short: "Do x", Long: "A .file, it's \\n.\n.dot\n'tick\n\n  kept  -f\n  kept\nend", Run: func(*cobra.Command, []string) {}}
	got := page(c, build{Version: "v1", Date: "2026-12-17T06:00:00Z"})
	assert.Equal(t, got, string(want), want)
}
