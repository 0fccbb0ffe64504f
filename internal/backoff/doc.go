// Package backoff computes retry delays, and provides an interruptible sleep.
package backoff
