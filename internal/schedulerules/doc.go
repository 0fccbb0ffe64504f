// Package schedulerules contains the rules that package schedule shares with the lockkeeper command, without adding
// them to the public API.
package schedulerules
