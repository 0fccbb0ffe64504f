// Package logging provides the logger that the library uses when a Config has no Logger.
package logging
