package cli

import (
	"bytes"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/test/assert"
)

// A stuckReader is like a pipe that nobody reads: writes block until unblock is closed.
type stuckReader struct {
	bytes.Buffer
	unblock chan struct{}
}

func (r *stuckReader) Write(b []byte) (int, error) {
	<-r.unblock
	return r.Buffer.Write(b)
}

// A stuck reader delays a command only briefly in total, and never delays the log.
func TestAsyncWriterDropsAndCountsLinesIfReaderIsStuck(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		reader := &stuckReader{unblock: make(chan struct{})}
		var dropped int64
		writer := newAsyncWriter(reader, func(lines int64) { dropped += lines })
		command := &commandWriter{writer, 10 * time.Millisecond}

		const lines = 3 * maxQueuedChunks
		for range lines {
			_, _ = command.Write([]byte("command\n"))
		}
		_, _ = writer.Write([]byte("log\n"))
		close(reader.unblock)
		writer.Close()

		shown := int64(strings.Count(reader.String(), "command\n"))
		tail := reader.String()[max(0, reader.Len()-len("log\n")):]
		assert.Equal(t, tail, "log\n")
		assert.GreaterOrEqual(t, shown, maxQueuedChunks/2)
		assert.Equal(t, shown+dropped, lines)
	})
}
