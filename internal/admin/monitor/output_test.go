package monitor

import (
	"testing"

	"github.com/lockkeeper/lockkeeper/internal/test/assert"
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
