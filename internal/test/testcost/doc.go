// Package testcost lets a test declare what it costs, and so which run of the Makefile has it.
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
