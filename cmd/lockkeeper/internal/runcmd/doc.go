// Package runcmd has the command run, which runs another command under a lock, on one machine at a time or on a few.
package runcmd
