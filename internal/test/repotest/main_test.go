package repotest_test

import (
	"io/fs"
	"os"
	"path/filepath"
	"testing"

	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

// TestMain runs the tests in the root of the repository, so that they can name its files as the documents do.
func TestMain(m *testing.M) {
	if err := os.Chdir("../../.."); err != nil {
		panic(err)
	}
	m.Run()
}

// Go's test cache doesn't see the Chdir in TestMain, so it watches the wrong files for relative paths. Listing each
// directory by its absolute path makes any edit in the repository invalidate a cached result.
func TestCacheWatchesTheWholeRepository(t *testing.T) {
	root, err := os.Getwd()
	require.NoError(t, err)
	err = filepath.WalkDir(root, func(path string, entry fs.DirEntry, err error) error {
		if filepath.Base(path) == ".git" && entry.IsDir() {
			return filepath.SkipDir
		}
		return err
	})
	require.NoError(t, err)
}
