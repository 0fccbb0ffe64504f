package zonetest

import (
	"archive/zip"
	"io/fs"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

// goRoot asks the go command, because a test binary built with -trimpath doesn't know its GOROOT.
var goRoot = sync.OnceValues(exec.Command("go", "env", "GOROOT").Output)

// Embedded returns a time zone from the archive that package time/tzdata is generated from.
func Embedded(t testing.TB, name string) *time.Location {
	t.Helper()
	root, err := goRoot()
	require.NoError(t, err)

	archive, err := zip.OpenReader(filepath.Join(strings.TrimSpace(string(root)), "lib", "time", "zoneinfo.zip"))
	require.NoError(t, err)
	defer archive.Close()

	data, err := fs.ReadFile(archive, name)
	require.NoError(t, err)

	location, err := time.LoadLocationFromTZData(name, data)
	require.NoError(t, err)
	return location
}
