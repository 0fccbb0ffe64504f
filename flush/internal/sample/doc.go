// Package sample reads an application's Redis keys for flush init. It writes nothing, and knows nothing about tables.
//
// Read returns some of the keys that match a pattern, with part of their content. ReadSurvey groups all keys into
// patterns. Both use bounded time and memory. Package draft generates a config file from the results.
package sample
