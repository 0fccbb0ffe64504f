//go:build race

package locksim

const raceEnabled = true
