package main

import (
	"maps"
	"os"
	"slices"
	"testing"
	"testing/fstest"

	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

func TestGeneratedFilesAreUpToDate(t *testing.T) {
	const remedy = "run go generate ./adapters/..."
	want, err := generate(sourceDir)
	require.NoError(t, err)

	got, err := readGenerated(targetDir)
	require.NoError(t, err)

	assert.SliceEqual(t, slices.Sorted(maps.Keys(got)), slices.Sorted(maps.Keys(want)), remedy)
	for name := range got {
		if got[name] != want[name] {
			t.Errorf("adapters/valkeyconn/%s is out of date: %s", name, remedy)
		}
	}
}

func TestUpdateRemovesOnlyGeneratedFiles(t *testing.T) {
	t.Chdir(t.TempDir())
	require.NoError(t, os.CopyFS(".", fstest.MapFS{
		"source/rueidisconn.go":   {Data: []byte("package rueidisconn\n")},
		"target/obsolete.go":      {Data: []byte(headerPrefix)},
		"target/sentinel_test.go": {Data: []byte("package valkeyconn\n")},
	}))

	require.NoError(t, update("source", "target"))

	files, err := readGoFiles("target")
	require.NoError(t, err)
	assert.SliceEqual(t, slices.Sorted(maps.Keys(files)), []string{"sentinel_test.go", "valkeyconn.go"})
}
