package rig

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"testing"
)

// A StandaloneTB implements testing.TB, so that programs can use redistest outside a test. It is not safe for
// concurrent use.
type StandaloneTB struct {
	testing.TB        // nil, because redistest calls only the methods below
	Dir        string // the parent of the folders that TempDir makes
	cleanups   []func()
}

// Helper does nothing.
func (tb *StandaloneTB) Helper() {}

// Cleanup registers a function that End calls.
func (tb *StandaloneTB) Cleanup(f func()) { tb.cleanups = append(tb.cleanups, f) }

// TempDir returns a new folder. Nothing deletes it.
func (tb *StandaloneTB) TempDir() string {
	dir, err := os.MkdirTemp(tb.Dir, "server-")
	if err != nil {
		tb.Fatal(err)
	}

	return dir
}

// Failed returns false. Try returns the failure.
func (tb *StandaloneTB) Failed() bool { return false }

// A failure is the value with which Fatal panics. Try recovers it.
type failure struct{ error }

// Fatal ends the function that Try runs.
func (tb *StandaloneTB) Fatal(args ...any) { panic(failure{errors.New(fmt.Sprint(args...))}) }

// Fatalf ends the function that Try runs.
func (tb *StandaloneTB) Fatalf(format string, args ...any) {
	panic(failure{fmt.Errorf(format, args...)})
}

// Skip is Fatal, because a program can't go on without the missing part.
func (tb *StandaloneTB) Skip(args ...any) { tb.Fatal(args...) }

// Try runs a function that uses tb. It returns the error with which Fatal or Skip ended it.
func (tb *StandaloneTB) Try(f func()) (err error) {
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
func (tb *StandaloneTB) End() {
	for _, cleanup := range slices.Backward(tb.cleanups) {
		cleanup()
	}

	tb.cleanups = nil
}
