package main

import (
	"bytes"
	"os"
	"path/filepath"
	"testing"

	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

func TestPlotsAreCurrent(t *testing.T) {
	committed := filepath.Join("../..", pageDir)
	fresh := t.TempDir()
	require.NoError(t, writePlots(committed, fresh))

	for _, p := range plots {
		t.Run(p.file, func(t *testing.T) {
			got, err := os.ReadFile(filepath.Join(committed, p.file))
			require.NoError(t, err)
			want, err := os.ReadFile(filepath.Join(fresh, p.file))
			require.NoError(t, err)

			assert.True(t, bytes.Equal(got, want), "stale plot: run make bench-plots, and check its alt text in "+pageName)
		})
	}
}
