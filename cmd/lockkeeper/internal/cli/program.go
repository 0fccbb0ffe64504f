package cli

import (
	"context"
	"io"
	"os"
	"os/signal"
	"syscall"
	"time"

	"github.com/redis/go-redis/v9/logging"
	"github.com/spf13/cobra"
)

// A Program is a command line program with its own commands, and with the standard ones such as help.
type Program struct {
	Sections []Section
	Clock    func() time.Time // the wall clock, by which jobs are due; nil is time.Now
}

// A Section is a title of the help, and the commands below it. Hidden commands need no title.
type Section struct {
	Title    string
	Commands []Command
}

// A Command makes a cobra command for one run of the program.
type Command func(*App) *cobra.Command

// Main runs the program as this process, and returns the exit code.
func (p Program) Main() int {
	// go-redis prints messages of its own. This program reports the same errors better.
	logging.Disable()

	ends := []os.Signal{os.Interrupt, syscall.SIGTERM}
	if !signal.Ignored(syscall.SIGHUP) { // nohup ignores SIGHUP; but SIGINT counts even if a script's & has it ignored
		ends = append(ends, syscall.SIGHUP)
	}

	ctx, stop := signal.NotifyContext(context.Background(), ends...)
	// A second signal ends the process at once. But supervisors and shells send one signal twice, to the
	// process and to its group, so it must come at least a second later.
	context.AfterFunc(ctx, func() { time.AfterFunc(time.Second, stop) })
	return p.Run(ctx, os.Args[1:], os.Stdin, os.Stdout, os.Stderr, os.Environ())
}

// Run runs the program with the given arguments, streams and environment, and returns the exit code. stdout and stderr
// must be safe for concurrent use, as files are.
func (p Program) Run(ctx context.Context, args []string, stdin io.Reader, stdout, stderr io.Writer, environ []string) int {
	a := NewApp(stdin, stdout, stderr, environ)
	if p.Clock != nil {
		a.Clock = p.Clock
	}

	root := p.rootCommand(a)
	root.SetArgs(args)
	root.SetIn(stdin)
	root.SetOut(stdout)
	root.SetErr(stderr)
	return a.finish(root.ExecuteContext(ctx))
}

// Command returns the tree of commands, for reading only.
func (p Program) Command() *cobra.Command { return p.rootCommand(NewApp(nil, nil, nil, nil)) }
