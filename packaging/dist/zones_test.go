package main

import (
	"maps"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

func TestImageGetsTheHostsZonesUnlessTheyAreOutdated(t *testing.T) {
	for _, tt := range []struct {
		name, version string
		want          []string
	}{
		{name: "newer than Go's", version: "# version 2999a\n", want: []string{"usr/share/zoneinfo/Asia/Tokyo", "usr/share/zoneinfo/Japan"}},
		{name: "older than Go's", version: "# version 2020a\n"},
		{name: "unknown"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			dir := t.TempDir()
			for name, text := range map[string]string{"tzdata.zi": tt.version, "Asia/Tokyo": "TZif2", "right/Asia/Tokyo": "TZif2"} {
				require.NoError(t, os.MkdirAll(filepath.Dir(filepath.Join(dir, name)), 0o700))
				require.NoError(t, os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600))
			}
			for link, target := range map[string]string{"Japan": "Asia/Tokyo", "localtime": "Japan", "posix": ".", "dangling": "missing"} {
				require.NoError(t, os.Symlink(target, filepath.Join(dir, link)))
			}

			files, err := zoneFiles(t.Context(), dir)

			require.NoError(t, err)
			assert.SliceEqual(t, slices.Sorted(maps.Keys(files)), tt.want)
		})
	}
}
