// Package logging provides the library's default logger, and keeps a blocked logger from blocking the library.
package logging
