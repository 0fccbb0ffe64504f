// Package cron parses cron expressions and computes their scheduled times, optionally with another host's time zone
// data. It uses no clock or I/O.
package cron
