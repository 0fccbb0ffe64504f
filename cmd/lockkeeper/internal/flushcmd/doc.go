// Package flushcmd implements the lockkeeper flush subcommands, which configure, run, inspect and control write-behind
// jobs from Redis to a SQL database.
package flushcmd
