// Package statuscmd implements lockkeeper status, the command-line equivalent of the dashboard's overview.
package statuscmd
