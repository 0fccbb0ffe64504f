// Package lists provides generic slice functions that the standard slices package lacks.
package lists
