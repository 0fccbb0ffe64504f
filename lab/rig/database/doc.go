// Package database starts database servers outside of tests, and connects to them as "lockkeeper flush run" does.
package database
