// Package flushfile loads a flush config file and opens its database. It is shared by all commands that accept such a
// file.
package flushfile
