package clitest

import "github.com/lockkeeper/lockkeeper/internal/test/binarytest"

// The parts that lab needs too are in package binarytest. These names save the tests of commands a second import.
type (
	Process    = binarytest.Process
	Result     = binarytest.Result
	SyncBuffer = binarytest.SyncBuffer
)

const (
	AsProgram = binarytest.AsProgram
	JobState  = binarytest.JobState
)

var (
	Command        = binarytest.Command
	RunCommand     = binarytest.RunCommand
	Start          = binarytest.Start
	StartCommand   = binarytest.StartCommand
	Serve          = binarytest.Serve
	ClosedAddr     = binarytest.ClosedAddr
	Context        = binarytest.Context
	Redis          = binarytest.Redis
	WriteFile      = binarytest.WriteFile
	RequireProgram = binarytest.RequireProgram
)

// WithMetrics has the flags that a process needs for Get and Measures.
var WithMetrics = []string{"--metrics", "127.0.0.1:0", "--log-level", "debug"}
