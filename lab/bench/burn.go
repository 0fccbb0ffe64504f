package main

import (
	"runtime"
	"sync"
	"sync/atomic"
)

// burn keeps all CPUs busy until the process ends.
func burn(l *link) error {
	l.say("ready", nil)
	var wg sync.WaitGroup
	for range runtime.NumCPU() {
		wg.Go(func() {
			for x := new(atomic.Uint64); x.Add(1) > 0; {
			}
		})
	}

	wg.Wait() // the goroutines end with the process
	return nil
}
