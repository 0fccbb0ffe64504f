package flushtest

import (
	"testing"
)

// SampleIfShort returns every fifth case under -short, and otherwise all.
func SampleIfShort[T any](cases []T) (sample []T) {
	for i, c := range cases {
		if i%5 == 0 || !testing.Short() {
			sample = append(sample, c)
		}
	}
	return sample
}
