package rig

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"testing"
)

// A Host takes the place of the test that redistest needs. Only one goroutine at a time may
// use it.
type Host struct {
	testing.TB        // nil, because redistest calls only the methods below
	Dir        string // the parent of the folders that TempDir makes
	cleanups   []func()
}

// Helper does nothing.
func (h *Host) Helper() {}

// Cleanup registers a function that End calls.
func (h *Host) Cleanup(f func()) { h.cleanups = append(h.cleanups, f) }

// TempDir returns a new folder. Nothing deletes it.
func (h *Host) TempDir() string {
	dir, err := os.MkdirTemp(h.Dir, "server-")
	if err != nil {
		h.Fatal(err)
	}

	return dir
}

// Failed returns false. Try returns the failure.
func (h *Host) Failed() bool { return false }

// A failure is the value with which Fatal panics. Try recovers it.
type failure struct{ error }

// Fatal ends the function that Try runs.
func (h *Host) Fatal(args ...any) { panic(failure{errors.New(fmt.Sprint(args...))}) }

// Fatalf ends the function that Try runs.
func (h *Host) Fatalf(format string, args ...any) { panic(failure{fmt.Errorf(format, args...)}) }

// Skip is Fatal, because a program can't go on without the missing part.
func (h *Host) Skip(args ...any) { h.Fatal(args...) }

// Try runs a function that uses the host. It returns the error with which Fatal or Skip ended it.
func (h *Host) Try(f func()) (err error) {
	defer func() {
		switch ended := recover().(type) {
		case nil:
		case failure:
			err = ended.error
		default:
			panic(ended)
		}
	}()

	f()
	return nil
}

// End calls the registered functions, the last one first.
func (h *Host) End() {
	for _, cleanup := range slices.Backward(h.cleanups) {
		cleanup()
	}

	h.cleanups = nil
}
