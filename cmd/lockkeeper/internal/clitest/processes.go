package clitest

import "github.com/lockkeeper/lockkeeper/internal/test/binarytest"

// These helpers live in binarytest because lab also uses them. The aliases save command tests a second import.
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

// WithMetrics holds the flags that Process.Get and Process.WaitForMetrics require.
var WithMetrics = []string{"--metrics", "127.0.0.1:0", "--log-level", "debug"}
