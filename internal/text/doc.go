// Package text formats numbers, times and names consistently across command output, messages and HTTP responses. It
// also compares strings, picks unused names and masks passwords.
package text
