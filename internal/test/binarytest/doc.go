// Package binarytest starts processes of lockkeeper for tests, and talks to them. It imports none of the commands, so
// the tests in lab can use it too. The tests of the commands use it through their package clitest.
package binarytest
