package main

import (
	"archive/tar"
	"archive/zip"
	"bytes"
	"compress/gzip"
	"crypto/sha256"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

// untar returns the file names in a tar.gz, and the path to which it extracted the binary.
func untar(t *testing.T, data []byte) (names []string, binary string) {
	t.Helper()
	packed, err := gzip.NewReader(bytes.NewReader(data))
	require.NoError(t, err)

	for r := tar.NewReader(packed); ; {
		header, err := r.Next()
		if err == io.EOF {
			return names, binary
		}
		require.NoError(t, err)
		text, err := io.ReadAll(r)
		require.NoError(t, err)
		names = append(names, header.Name)
		if filepath.Base(header.Name) == "lockkeeper" {
			binary = filepath.Join(t.TempDir(), "lockkeeper")
			require.NoError(t, os.WriteFile(binary, text, header.FileInfo().Mode()))
		}
	}
}

func TestReleaseIsReproducibleAndComplete(t *testing.T) {
	skipUnless(t, inClone)
	t.Chdir("../..")
	host := runtime.GOOS + "/" + runtime.GOARCH
	if runtime.GOOS == "windows" {
		t.Skip("optional: the test looks into a tar.gz")
	}

	const program = "./packaging/dist/testdata/program"
	out := t.TempDir()
	var r release
	var sums [2]string
	for i := range sums {
		r = release{program: program, stamp: "main.stamp", out: out, platforms: []string{host}}
		require.NoError(t, r.make(t.Context()))
		text, err := os.ReadFile(filepath.Join(out, "SHA256SUMS"))
		require.NoError(t, err)
		sums[i] = string(text)
	}
	assert.Equal(t, sums[0], sums[1], "both builds must be identical")

	files, err := filepath.Glob(filepath.Join(out, "lockkeeper-*"))
	assert.NoError(t, err)
	assert.Len(t, files, strings.Count(sums[0], "\n"), "SHA256SUMS must list every file", sums[0])

	name := "lockkeeper-" + r.version + "-" + strings.ReplaceAll(host, "/", "-") + ".tar.gz"
	data, err := os.ReadFile(filepath.Join(out, name))
	require.NoError(t, err)
	assert.Contains(t, sums[0], fmt.Sprintf("%x  %s\n", sha256.Sum256(data), name))

	names, binary := untar(t, data)
	all := strings.Join(names, "\n")
	for _, want := range []string{
		"/LICENSE", "/README.md", "/CHANGELOG.md", "/docs/guides/flush.md", "/docs/operations/flush.md",
		"/docs/reference/benchmarks-locks.svg", "/docs/reference/benchmarks-flush.svg", "/lockkeeper",
		"/man/man1/lockkeeper.1", "/completions/lockkeeper.bash", "/completions/_lockkeeper",
		"/flush/lua/mark.lua", "/packaging/schemas/flush.schema.json", "/packaging/schemas/schedule.schema.json",
		"/packaging/prometheus/alerts.yaml", "/packaging/prometheus/dashboard.json", "/" + notices,
	} {
		assert.Contains(t, all+"\n", want+"\n")
	}

	stamp, err := exec.Command(binary).Output()
	require.NoError(t, err, string(stamp))
	fields := strings.Fields(string(stamp))
	require.Len(t, fields, 3)
	assert.Equal(t, fields[0], r.version)
	assert.Equal(t, len(fields[1]), 40, "want a full commit hash", fields[1])
}

func TestZipHasSortedFilesWithReleaseDate(t *testing.T) {
	r := release{date: time.Date(2026, 12, 17, 6, 0, 0, 0, time.UTC)}
	files := map[string][]byte{"b": []byte("text"), "lockkeeper.exe": []byte("program")}

	data, err := r.zip("lockkeeper-v1-windows-amd64/", files)
	require.NoError(t, err)

	archive, err := zip.NewReader(bytes.NewReader(data), int64(len(data)))
	require.NoError(t, err)
	require.Len(t, archive.File, 2)
	assert.Equal(t, archive.File[1].Name, "lockkeeper-v1-windows-amd64/lockkeeper.exe")
	assert.Equal(t, archive.File[0].Modified.Sub(r.date), 0)
}
