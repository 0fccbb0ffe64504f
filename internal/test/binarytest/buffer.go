package binarytest

import (
	"strings"
	"sync"
)

// A SyncBuffer collects the program's output. Like the file that it stands in for, it is safe for concurrent use.
type SyncBuffer struct {
	mu   sync.Mutex
	text strings.Builder
}

// Write appends p to the output.
func (b *SyncBuffer) Write(p []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()

	return b.text.Write(p)
}

// String returns the output so far.
func (b *SyncBuffer) String() string {
	b.mu.Lock()
	defer b.mu.Unlock()

	return b.text.String()
}
