package schedulecmd

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/cli"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/clitest"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

func TestFindProgramHidesArguments(t *testing.T) {
	t.Parallel()
	dir := filepath.Join(t.TempDir(), "my app")
	err := errors.Join(
		os.Mkdir(dir, 0o700),
		os.WriteFile(filepath.Join(dir, "my report"), nil, 0o700),
		os.WriteFile(filepath.Join(dir, "my notes"), nil, 0o600),
	)
	require.NoError(t, err)
	for _, tt := range []struct {
		name, program string
		want          error
	}{
		{"arguments", "report --token secret", errCommandLine},
		{"URL", "curl https://example.com/secret", errCommandLine},
		{"assignment", "TOKEN=secret ./report", errCommandLine},
		{"existing program with a space", "./my report", nil},
		{"not executable", "./my notes", fs.ErrPermission},
		{"space in the directory only", "./report", fs.ErrNotExist},
	} {
		t.Run(tt.name, func(t *testing.T) {
			err := findProgram(tt.program, dir)
			if !errors.Is(err, tt.want) || err != nil && strings.Contains(err.Error(), "secret") {
				t.Errorf("findProgram(%q) = %v, want %v, without the secret", tt.program, err, tt.want)
			}
		})
	}
}

func TestCheckWarnsOfMissingCommas(t *testing.T) {
	t.Parallel()
	file := clitest.WriteFile(t, "s.yaml", "schedule: s\njobs: [{name: a, every: 1h, run: [echo hello]}]")
	clitest.Run(t, "schedule", "check", "-f", file).Assert(t, cli.ExitOK, "separate the arguments with commas", "")
}
