// Package clitest runs lockkeeper commands, in-process or as subprocesses, and checks their output.
//
// A package that tests commands gives them to Main:
//
//	func TestMain(m *testing.M) { clitest.Main(m, cli.Section{Commands: ...}) }
package clitest
