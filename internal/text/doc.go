// Package text formats numbers, times and names in the same way wherever people read them: in the
// output of commands, in messages, and over HTTP. It also orders texts and finds free names.
package text
