// Package testcost marks expensive tests, which determines the make targets that run them.
//
//	declaration   make test   make test-all
//	none          runs        runs, under the race detector
//	Long          skipped     runs, under the race detector
//	Bulk          skipped     runs, without the race detector
//
// A plain go test runs all three kinds.
//
// A simulation that draws from [Seeds] gets fresh seeds from make histories.
package testcost
