// Package text formats numbers, times and names consistently across command output, messages and HTTP responses. It
// also compares strings and picks unused names.
package text
