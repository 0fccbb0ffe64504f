package monitor

import (
	"testing"

	"github.com/lockkeeper/lockkeeper/internal/test/assert"
)

func TestPrintableOutputEscapesEveryLine(t *testing.T) {
	assert.Equal(t, PrintableOutput("\x1b[2J\ta\r\nb\rlast\x1b[2J"), "\\x1b[2J\ta\nb\nlast\\x1b[2J")
}
