// Package rig is the shared harness for the programs in lab. It starts Redis servers and child processes outside of
// tests, measures their CPU time and memory, and formats numbers and tables. It requires Linux.
package rig
