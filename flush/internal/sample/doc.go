// Package sample reads an application's Redis keys for flush init. It writes nothing, and knows nothing about
// tables.
//
// Read returns some of the keys that match a pattern, with part of their content. ReadSurvey groups all keys into
// patterns. Both use bounded time and memory. Package draft generates a config file from the results.
//
// The form of a name is the name with a wildcard in place of each ID: views:7 and views:8 both have the form
// views:*. A group is the set of Redis keys with one form, and a segment is the text between two colons of a
// form.
package sample
