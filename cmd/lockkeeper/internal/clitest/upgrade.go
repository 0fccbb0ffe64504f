package clitest

import (
	"bytes"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/cli"
	"github.com/lockkeeper/lockkeeper/internal/test/binarytest"
	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
	"github.com/lockkeeper/lockkeeper/internal/test/testcost"
)

// previousRelease is the commit or tag of the release that Upgrade runs beside this version.
const previousRelease = "cb3c3ff6ba4a"

// Upgrade runs a test in which processes of the previous release and of this version work side by side on the same Redis
// and database. The test runs twice. In an upgrade, first is the release; in a downgrade, it is this version.
func Upgrade(t *testing.T, test func(t *testing.T, first, second Version)) {
	testcost.Long(t, "the upgrades")
	redistest.Program(t) // without Redis, building the release would be in vain
	old, current := released(t, previousRelease), Version("")
	t.Run("upgraded", func(t *testing.T) { t.Parallel(); test(t, old, current) })
	t.Run("downgraded", func(t *testing.T) { t.Parallel(); test(t, current, old) })
}

// A Version is the path of a binary; "" is this version.
type Version string

// released returns the binary of a release from the user's cache directory, and builds it if necessary.
func released(t *testing.T, commit string) Version {
	t.Helper()
	cache, err := os.UserCacheDir()
	if err != nil {
		cache = t.TempDir()
	}

	binary := filepath.Join(cache, "lockkeeper-tests", "lockkeeper-"+commit)
	if err := os.MkdirAll(filepath.Dir(binary), 0o755); err != nil {
		t.Fatal(err)
	}

	// Build one release at a time, across all test processes. Concurrent builds would each compile the same dependencies.
	lock, err := os.Create(filepath.Join(filepath.Dir(binary), "releases.lock"))
	if err != nil {
		t.Fatal(err)
	}
	defer lock.Close()

	if err := syscall.Flock(int(lock.Fd()), syscall.LOCK_EX); err != nil {
		t.Fatal(err)
	}

	if _, err := os.Stat(binary); err != nil {
		buildRelease(t, commit, binary)
	}

	return Version(binary)
}

// buildRelease builds a release from the history of this repository.
func buildRelease(t *testing.T, commit, binary string) {
	t.Helper()
	dir := t.TempDir()
	archive := filepath.Join(dir, "release.tar")
	in := func(dir, name string, args ...string) ([]byte, error) {
		cmd := exec.Command(name, args...)
		cmd.Dir, cmd.Env = dir, append(os.Environ(), "GOWORK=", "CGO_ENABLED=0") // the release may have a go.work
		return cmd.CombinedOutput()
	}
	const fromTheRoot = `cd "$(git rev-parse --show-toplevel)" && git archive --output "$0" "$1"`
	if out, err := in(".", "sh", "-c", fromTheRoot, archive, commit); err != nil {
		binarytest.SkipOutsideCI(t, fmt.Sprintf("the release %s is not in the history of this folder: git archive: %v: %s", commit, err, bytes.TrimSpace(out)))
	}

	if out, err := in(dir, "tar", "-xf", archive); err != nil {
		t.Fatalf("tar: %v: %s", err, out)
	}

	partial := binary + ".partial" // an interrupted build must not be cached
	// With -trimpath and without cgo, as in make build, most packages come from Go's cache, although the folder is new.
	if out, err := in(dir, "go", "build", "-trimpath", "-buildvcs=false", "-ldflags=-s -w", "-o", partial, "./cmd/lockkeeper"); err != nil {
		t.Fatalf("go build: %v: %s", err, out)
	}

	if err := os.Rename(partial, binary); err != nil {
		t.Fatal(err)
	}
}

// command prepares a run of the version's program.
func (v Version) command(t *testing.T, args ...string) *exec.Cmd {
	t.Helper()
	cmd := Command(t, nil, args...)
	if v != "" {
		cmd.Path, cmd.Args[0] = string(v), string(v)
	}

	return cmd
}

// Start starts the program in the background.
func (v Version) Start(t *testing.T, args ...string) *Process {
	t.Helper()
	return StartCommand(t, v.command(t, args...))
}

// Program runs the program to its end, as Run does.
func (v Version) Program(t *testing.T, args ...string) Result {
	t.Helper()
	if v == "" {
		return Run(t, args...)
	}

	return RunCommand(t, v.command(t, args...))
}

// Read runs the program, and reads the JSON that it prints.
func (v Version) Read(t *testing.T, into any, args ...string) {
	t.Helper()
	r := v.Program(t, append(args, "--json")...)
	r.Assert(t, cli.ExitOK, "", "")
	if err := json.Unmarshal([]byte(r.Stdout), into); err != nil {
		t.Fatalf("%v in %s", err, r.Stdout)
	}
}
