// Package runcmd implements lockkeeper run, which runs a command while holding a distributed lock.
package runcmd
