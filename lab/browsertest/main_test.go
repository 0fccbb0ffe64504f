package browsertest

import (
	"flag"
	"fmt"
	"log"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/lockkeeper/lockkeeper/internal/test/binarytest"
	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
)

func TestMain(m *testing.M) {
	flag.Parse()
	redistest.DefaultSignals()

	dir, err := os.MkdirTemp("", "browsertest")
	if err != nil {
		log.Fatal(err)
	}
	defer func() { _ = os.RemoveAll(dir) }() // best effort

	if !testing.Short() && os.Getenv(binarytest.BinaryPath) == "" {
		if err := buildBinary(filepath.Join(dir, "lockkeeper")); err != nil {
			log.Panic(err)
		}
	}
	m.Run()
}

// buildBinary builds lockkeeper with the same flags as make build, and points binarytest to it.
func buildBinary(path string) error {
	cmd := exec.Command("go", "build", "-C", "../..", "-trimpath", "-buildvcs=false", "-o", path, "./cmd/lockkeeper")
	cmd.Env = append(os.Environ(), "CGO_ENABLED=0")
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("go build: %w: %s", err, out)
	}
	return os.Setenv(binarytest.BinaryPath, path)
}
