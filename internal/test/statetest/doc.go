// Package statetest builds the states of schedules and flush jobs from status literals, without a server. The golden
// tests of the CLI and the dashboard print these examples, so add one for each new state.
package statetest
