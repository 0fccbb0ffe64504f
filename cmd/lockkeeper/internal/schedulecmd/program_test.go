package schedulecmd

import (
	"testing"

	"github.com/lockkeeper/lockkeeper/internal/test/assert"
)

func TestWindowsProgramIsResolvedAgainstJobDir(t *testing.T) {
	tests := []struct{ name, program, want string }{
		{name: "current directory", program: `.\task.exe`, want: `D:\jobs\.\task.exe`},
		{name: "subdirectory", program: `bin\task.exe`, want: `D:\jobs\bin\task.exe`},
		{name: "parent directory", program: `..\task`, want: `D:\jobs\..\task`},
		{name: "forward slash", program: `bin/task.exe`, want: `D:\jobs\bin\task.exe`},
		{name: "rooted", program: `\bin\task.exe`, want: `D:\bin\task.exe`},
		{name: "rooted with forward slash", program: `/bin/sh`, want: `D:\bin\sh`},
		{name: "relative on same drive", program: `d:task.exe`, want: `D:\jobs\task.exe`},
		{name: "relative on other drive", program: `C:task.exe`, want: `C:task.exe`},
		{name: "absolute", program: `D:\bin\task.exe`, want: `D:\bin\task.exe`},
		{name: "absolute with forward slash", program: `D:/bin/task.exe`, want: `D:/bin/task.exe`},
		{name: "UNC", program: `\\host\share\task.exe`, want: `\\host\share\task.exe`},
		{name: "bare name", program: `task.exe`, want: `task.exe`},
		{name: "empty", program: ``, want: ``},
	}

	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			assert.Equal(t, resolveWindowsProgram(tt.program, `D:\jobs`), tt.want)
		})
	}
}
