// Package hosttest provides loggers and contexts that block, as those of a host program can.
package hosttest
