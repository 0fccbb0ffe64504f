package clitest

import (
	"os"
	"path/filepath"
	"testing"
)

// CrontabScript is the variable with the shell script that stands in for the crontab program. Without it, the user has
// no crontab. It has an effect only on a subprocess.
const CrontabScript = "LOCKKEEPER_TEST_CRONTAB"

// runWithFakeCrontab runs the tests with that program first in PATH, so that none reads the user's real crontab.
func runWithFakeCrontab(m *testing.M) int {
	must := func(err error) {
		if err != nil {
			panic(err)
		}
	}

	dir, err := os.MkdirTemp("", "lockkeeper-crontab")
	must(err)
	defer os.RemoveAll(dir)

	must(os.Chmod(dir, 0o755)) // some tests switch users
	must(os.WriteFile(filepath.Join(dir, "crontab"), []byte("#!/bin/sh\neval \"${"+CrontabScript+":-exit 1}\"\n"), 0o755))
	must(os.Setenv("PATH", dir+string(os.PathListSeparator)+os.Getenv("PATH")))
	return m.Run()
}
