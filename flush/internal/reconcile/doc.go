// Package reconcile compares Redis keys with their rows, for plan, verify and load. All three build rows with package
// batch, as the worker does, and share one comparison (compareRows). Package flush documents their options and
// results.
package reconcile
