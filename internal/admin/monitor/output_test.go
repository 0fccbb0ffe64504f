package monitor

import "testing"

func TestPrintableOutputEscapesEveryLine(t *testing.T) {
	if got, want := PrintableOutput("\x1b[2J\ta\r\nb\rlast\x1b[2J"), "\\x1b[2J\ta\nb\nlast\\x1b[2J"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}
