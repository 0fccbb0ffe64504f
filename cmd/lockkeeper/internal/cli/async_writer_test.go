package cli

import (
	"bytes"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// A stuckReader reads nothing until the test frees it.
type stuckReader struct {
	bytes.Buffer
	goOn chan struct{}
}

func (r *stuckReader) Write(b []byte) (int, error) {
	<-r.goOn
	return r.Buffer.Write(b)
}

// A stuck reader holds up a command only for a moment in total, and never the log. The outlet counts the
// dropped pieces.
func TestOutletWithoutReader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		reader := &stuckReader{goOn: make(chan struct{})}
		var dropped int64
		o := newAsyncWriter(reader, func(lines int64) { dropped += lines })
		command := &commandWriter{o, 10 * time.Millisecond}
		const lines = 3 * maxQueuedChunks
		for range lines {
			_, _ = command.Write([]byte("command\n"))
		}
		_, _ = o.Write([]byte("log\n"))
		close(reader.goOn)
		o.Close()
		shown := int64(strings.Count(reader.String(), "command\n"))
		if !strings.HasSuffix(reader.String(), "log\n") || shown < maxQueuedChunks/2 || shown+dropped != lines {
			t.Errorf("%d lines were shown, %d dropped, of %d; the end is %q", shown, dropped, lines, reader.String()[max(0, reader.Len()-20):])
		}
	})
}
