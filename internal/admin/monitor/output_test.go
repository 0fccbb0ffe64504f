package monitor

import (
	"testing"

	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/schedule"
)

func TestPrintableOutputEscapesEveryLine(t *testing.T) {
	assert.Equal(t, PrintableOutput("\x1b[2J\ta\r\nb\rlast\x1b[2J"), "\\x1b[2J\ta\nb\nlast\\x1b[2J")
}

func TestOnlyColorCodesAreStripped(t *testing.T) {
	for _, tt := range []struct{ name, output, want string }{
		{name: "color", output: "\x1b[1;31mERROR\x1b[0m x", want: "ERROR x"},
		{name: "true color", output: "\x1b[38:2::255:0:0mred", want: "red"},
		{name: "grep", output: "\x1b[01;31m\x1b[Khit\x1b[m\x1b[K", want: "hit"},
		{name: "tput", output: "done\x1b(B\x1b[m", want: "done"},
		{name: "other sequence", output: "\x1b[2J\x1b]0;title\a", want: "\x1b[2J\x1b]0;title\a"},
		{name: "cut off", output: "a\x1b[3", want: "a\x1b[3"},
		{name: "plain text", output: "[31m", want: "[31m"},
	} {
		t.Run(tt.name, func(t *testing.T) { assert.Equal(t, StripColors(tt.output), tt.want) })
	}
}

func TestOnlyACommandsErrorLosesItsOutput(t *testing.T) {
	const tail = "\nDB_PASSWORD=hunter2\nexit code 1"
	for name, reason := range map[string]string{
		"exit code":           "exit code 3",
		"retry":               "attempt 1 of 3: exit code 127: no such interpreter",
		"timeout":             "exceeded its timeout of 1s: ended with exit code 143",
		"killed":              "its scheduler was shut down: killed with SIGKILL after its grace period of 10s",
		"killed, stored once": "the process that ran it was stopped: killed, since it did not end when it was told to",
		"prompt":              "terminated because it waited for the terminal, probably to prompt for a password",
		"stop with two lines": "ann asked to stop it (a\nb): ended with exit code 143",
	} {
		t.Run(name, func(t *testing.T) {
			assert.Equal(t, RunWithoutOutput(schedule.Run{Error: reason + tail}).Error, reason)
		})
	}

	for name, message := range map[string]string{
		"joined errors": "row 1: invalid\nrow 2: invalid",
		"os/exec":       "convert: exit status 1\nretry later",
	} {
		t.Run("Go job with "+name, func(t *testing.T) {
			assert.Equal(t, RunWithoutOutput(schedule.Run{Error: message}).Error, message)
		})
	}
}
