// Package setting annotates an error with the mapping setting that caused it, so that the config parser can report its
// line in the flush config file.
package setting
