package cli

import (
	"os"
	"testing"

	"github.com/spf13/cobra"

	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

func TestManPageEscapesTroffAndKeepsIndentation(t *testing.T) {
	want, err := os.ReadFile("testdata/page.1")
	require.NoError(t, err)
	const long = "A .file, it's \\n.\n.dot\n'tick\n\n  kept  -f\n  kept\nend"
	c := &cobra.Command{Use: "x", Short: "Do x", Long: long, Run: func(*cobra.Command, []string) {}}

	got := page(c, build{Version: "v1", Date: "2026-12-17T06:00:00Z"})

	assert.Equal(t, got, string(want))
}
