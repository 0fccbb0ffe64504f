// Package schedulecmd implements the lockkeeper schedule commands, which run, inspect and control cron jobs across
// several hosts.
package schedulecmd
