// Package schedulerules has the rules of package schedule that the binary needs too, and that are not part of the
// public API.
package schedulerules
