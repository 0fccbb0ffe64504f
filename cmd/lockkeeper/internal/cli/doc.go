// Package cli provides the infrastructure shared by all lockkeeper commands: global flags, help, Redis connections,
// exit codes, logging, and terminal output such as tables and progress bars.
//
// Each group of commands lives in its own package, whose constructors take an [App] and return a cobra command.
package cli
