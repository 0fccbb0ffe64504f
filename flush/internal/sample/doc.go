// Package sample looks at an application's keys for the command flush init. It only reads, and knows no table.
//
// Read returns some keys of one pattern, with some of their content. ReadSurvey groups all keys of Redis into patterns.
// Both are limited in time and memory. Package draft makes a file of their results.
package sample
