//go:build unix

package child_test

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/child"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

// execve(2) returns ENOENT both for a missing file and for a missing interpreter.
func TestCheckScript(t *testing.T) {
	for _, tt := range []struct{ name, script, want string }{
		{name: "CRLF", script: "#!/bin/sh\r\ndate\r\n", want: "CRLF"},
		{name: "CRLF with env", script: "#!/usr/bin/env sh\r\n", want: "CRLF"},
		{name: "missing interpreter", script: "#! /nowhere/bash -e\n", want: `interpreter "/nowhere/bash"`},
		{name: "valid", script: "#!/bin/sh\n"},
		{name: "CRLF after an option", script: "#!/bin/sh -w\r\n"},
		{name: "no shebang", script: "date\r\n"},
		{name: "empty shebang", script: "#!\n"},
		{name: "empty file"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			dir := t.TempDir()
			require.NoError(t, os.WriteFile(filepath.Join(dir, "job"), []byte(tt.script), 0o700))
			t.Setenv("PATH", dir)

			for _, args := range [][]string{{"./job"}, {"job"}, {"/bin/sh", "-c", "./job --all >log"}} {
				err := child.CheckScript(args, dir)

				if tt.want == "" {
					assert.NoError(t, err, args)
				} else {
					assert.ErrorContains(t, err, tt.want, args)
				}
			}
		})
	}
}
