// Command benchplot draws the plots in docs/reference/benchmarks.md from that page's tables. It runs no benchmarks.
//
// Run it with make bench-plots after you change a table. A test fails while a plot is stale.
package main
