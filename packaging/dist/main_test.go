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

// untar returns the files of a tar.gz, and unpacks the binary so that it can run.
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

// Two runs for one commit make the same bytes, and the binary works.
func TestRelease(t *testing.T) {
	need(t, inClone)
	t.Chdir("../..")
	host := runtime.GOOS + "/" + runtime.GOARCH
	if runtime.GOOS == "windows" {
		t.Skip("optional: the test looks into a tar.gz")
	}
	out := t.TempDir()
	var r release
	var sums [2]string
	for i := range sums {
		r = release{program: "./packaging/dist/testdata/program", stamp: "main.stamp", out: out, platforms: []string{host}}
		require.NoError(t, r.make(t.Context()))
		text, err := os.ReadFile(filepath.Join(out, "SHA256SUMS"))
		require.NoError(t, err)
		sums[i] = string(text)
	}
	assert.Equal(t, sums[0], sums[1], "two runs have made different files")
	files, err := filepath.Glob(filepath.Join(out, "lockkeeper-*"))
	if err != nil || len(files) != strings.Count(sums[0], "\n") {
		t.Errorf("%q, %v, but SHA256SUMS has\n%s", files, err, sums[0])
	}
	name := "lockkeeper-" + r.version + "-" + strings.ReplaceAll(host, "/", "-") + ".tar.gz"
	data, err := os.ReadFile(filepath.Join(out, name))
	require.NoError(t, err)
	if line := fmt.Sprintf("%x  %s\n", sha256.Sum256(data), name); !strings.Contains(sums[0], line) {
		t.Errorf("SHA256SUMS has no line %q:\n%s", line, sums[0])
	}
	names, binary := untar(t, data)
	all := strings.Join(names, "\n")
	for _, want := range []string{"/LICENSE", "/README.md", "/CHANGELOG.md", "/docs/guides/flush.md", "/docs/operations/flush.md", "/docs/reference/benchmarks-locks.svg", "/docs/reference/benchmarks-flush.svg", "/lockkeeper", "/man/man1/lockkeeper.1", "/completions/lockkeeper.bash", "/completions/_lockkeeper", "/flush/lua/mark.lua", "/packaging/schemas/flush.schema.json", "/packaging/schemas/schedule.schema.json", "/" + notices} {
		assert.Contains(t, all+"\n", want+"\n", want, all)
	}
	stamp, err := exec.Command(binary).Output()
	facts := strings.Fields(string(stamp))
	require.NoError(t, err, stamp)
	require.Len(t, facts, 3, stamp)
	assert.Equal(t, facts[0], r.version, stamp)
	assert.Equal(t, len(facts[1]), 40, stamp)
}

func TestZip(t *testing.T) {
	r := release{date: time.Date(2026, 12, 17, 6, 0, 0, 0, time.UTC)}
	data, err := r.zip("lockkeeper-v1-windows-amd64/", map[string][]byte{"b": []byte("text"), "lockkeeper.exe": []byte("program")})
	require.NoError(t, err)
	z, err := zip.NewReader(bytes.NewReader(data), int64(len(data)))
	if err != nil || len(z.File) != 2 || z.File[1].Name != "lockkeeper-v1-windows-amd64/lockkeeper.exe" || !z.File[0].Modified.Equal(r.date) {
		t.Errorf("%+v, %v", z, err)
	}
}
