//go:build race

package testcost

const hasRaceDetector = true
