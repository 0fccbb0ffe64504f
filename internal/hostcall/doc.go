// Package hostcall keeps the library running when the host program's code blocks. That code includes loggers, hooks and
// the methods of custom contexts.
package hostcall
