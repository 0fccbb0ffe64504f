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

// A Program is a command-line program. Standard commands such as help are added automatically.
type Program struct {
	Sections []Section
	Clock    func() time.Time // wall clock for scheduling jobs; defaults to time.Now

	stopOnQuit func() // set by Main; see App.StopOnQuit
}

// A Section groups commands under a heading in the help. Hidden commands need no title.
type Section struct {
	Title    string
	Commands []Command
}

// A Command builds a cobra command for an App.
type Command func(*App) *cobra.Command

// Main runs the program with the process's arguments, streams and environment, and returns the exit code.
func (p Program) Main() int {
	// Silence the go-redis logger. We report the same errors with more context.
	logging.Disable()

	signals := []os.Signal{os.Interrupt, syscall.SIGTERM}
	if !signal.Ignored(syscall.SIGHUP) { // respect nohup; SIGINT is handled even in a script's background job
		signals = append(signals, syscall.SIGHUP)
	}

	ctx, stop := signal.NotifyContext(context.Background(), signals...)
	ctx, shutDown := context.WithCancel(ctx)
	defer shutDown()

	// A second signal terminates the process immediately. Ignore repeats within the first second, because supervisors
	// and shells signal both the process and its group.
	context.AfterFunc(ctx, func() { time.AfterFunc(time.Second, stop) })
	p.stopOnQuit = func() {
		quit, stopHandlingQuit := signal.NotifyContext(ctx, syscall.SIGQUIT)
		context.AfterFunc(quit, func() {
			shutDown()
			time.AfterFunc(time.Second, stopHandlingQuit)
		})
	}

	return p.Run(ctx, os.Args[1:], os.Stdin, os.Stdout, os.Stderr, os.Environ())
}

// StopOnQuit makes SIGQUIT cancel the command's context, as SIGTERM does. As a second signal, it still dumps the
// goroutines. Services call it, because containers based on PHP-FPM or nginx are stopped with SIGQUIT.
func (a *App) StopOnQuit() {
	if a.stopOnQuit != nil {
		a.stopOnQuit()
	}
}

// SurviveClosedPipes keeps the process running after the reader of its standard output or error has exited. Writes
// then fail instead of killing it. Long-running commands call it, whereas those that only print should end with their
// pipeline.
//
// It handles SIGPIPE, because child processes would inherit an ignored signal. The handler is never removed, so that
// the final error message can't change the exit code.
func SurviveClosedPipes() { signal.Notify(make(chan os.Signal, 1), syscall.SIGPIPE) }

// Run runs the program with the given arguments, streams and environment, and returns the exit code. stdout and stderr
// must be safe for concurrent use, as files are.
func (p Program) Run(ctx context.Context, args []string, stdin io.Reader, stdout, stderr io.Writer, environ []string) int {
	a := NewApp(stdin, stdout, stderr, environ)
	a.stopOnQuit = p.stopOnQuit
	if p.Clock != nil {
		a.Clock = p.Clock
	}

	root := p.rootCommand(a, args)
	root.SetIn(stdin)
	root.SetOut(stdout)
	root.SetErr(stderr)
	c, err := root.ExecuteContextC(ctx)
	if err == nil && hasHostAfterHelp(c, args) {
		a.Notef("\n%s-h shows this help; %s\n", errorPrefix, redisURLHint)
	}

	return a.finish(err)
}

// Command returns the command tree for inspection. It must not be executed.
func (p Program) Command() *cobra.Command { return p.rootCommand(NewApp(nil, nil, nil, nil), nil) }
