// Package binarytest starts and controls lockkeeper processes for tests. It doesn't import the commands, so lab can
// use it too. Command tests use it through package clitest.
package binarytest
