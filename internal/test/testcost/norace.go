//go:build !race

package testcost

const hasRaceDetector = false
