package cli

import (
	"errors"
	"fmt"
	"strings"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/child"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/config"
	"github.com/lockkeeper/lockkeeper/internal/admin/monitor"
	"github.com/lockkeeper/lockkeeper/internal/sql/sqlopen"
	"github.com/lockkeeper/lockkeeper/internal/text"
)

// Exit codes shared by all commands. Codes from 64 up follow sysexits.h, except for 76. A command that runs a child
// process also passes its exit code through, or exits with 126 or 127 if the child can't be started.
const (
	ExitOK          = 0
	ExitFailed      = 1
	ExitUsage       = 64
	ExitUnavailable = 69
	ExitTimeout     = 75
	ExitLost        = 76
)

// exitHelp explains the codes above.
func exitHelp() string {
	return fmt.Sprintf(`Exit codes:
  %-3d success, including a long-running command stopped by a signal
  %-3d failure; see the error message
  %-3d invalid arguments, environment or file; nothing was changed
  %-3d Redis or the database is unreachable or rejected the request
  %-3d --timeout or --wait expired
  %-3d run: the lock was lost while the command was running
  %-3d run: the command could not be started; otherwise its exit code is passed through
  %-3d run: the command was not found`,
		ExitOK, ExitFailed, ExitUsage, ExitUnavailable, ExitTimeout, ExitLost, child.CodeCannotRun, child.CodeNotFound)
}

// Usagef formats an error about an invalid command line, environment variable or file.
func Usagef(format string, args ...any) error { return Exit(ExitUsage, fmt.Errorf(format, args...)) }

// An unavailableError means that Redis or the database is unreachable or rejected a request.
type unavailableError struct{ error }

func (e unavailableError) Unwrap() error { return e.error }

// Unavailable marks err as a Redis or database failure, which exits with ExitUnavailable.
func Unavailable(err error) error { return unavailableError{err} }

// IsUnavailable reports whether err was marked by Unavailable.
func IsUnavailable(err error) bool { return errors.As(err, new(unavailableError)) }

// Timeout marks err as an expired --timeout, which exits with ExitTimeout.
func Timeout(err error) error { return Exit(ExitTimeout, err) }

// A codedError carries an explicit exit code.
type codedError struct {
	code  int
	error // nil if there is no message
}

// Exit returns an error that makes the program exit with code. If err is nil, no message is printed.
func Exit(code int, err error) error { return codedError{code, err} }

func (e codedError) Error() string {
	if e.error == nil {
		return fmt.Sprintf("exit code %d", e.code)
	}

	return e.error.Error()
}

func (e codedError) Unwrap() error { return e.error }

// ExitCode returns the exit code for a command's error.
func ExitCode(err error) int {
	var coded codedError
	switch {
	case err == nil:
		return ExitOK
	case errors.As(err, &coded):
		return coded.code
	case errors.As(err, new(*config.Errors)), errors.Is(err, sqlopen.ErrURL), errors.Is(err, lockkeeper.ErrInvalid):
		return ExitUsage
	case IsUnavailable(err), errors.Is(err, lockkeeper.ErrUnavailable):
		return ExitUnavailable
	}

	return ExitFailed
}

// errorPrefix starts each message on standard error.
const errorPrefix = "lockkeeper: "

// finish prints err and returns the exit code. With --log-format json, it writes the error as a log record.
func (a *App) finish(err error) int {
	defer a.Logs.Close()

	var file *config.Errors
	var coded codedError
	var decision *monitor.DecisionError
	inJSON := a.Log != nil && a.LogFormat == "json"
	switch {
	case err == nil, errors.As(err, &coded) && coded.error == nil:
	case errors.As(err, &file) && inJSON:
		a.Log.Error("nothing was touched", "errors", strings.Split(file.Error(), "\n"), "exit_code", ExitCode(err))
	case inJSON:
		a.Log.Error(errorMessage(err), "exit_code", ExitCode(err))
	case errors.As(err, &file): // each line starts with a position that editors can jump to
		count := text.Count(len(file.List)+file.More, "error", "errors")
		_ = Fprintf(a.Logs, errorPrefix+"%s; nothing was changed\n%s\n", count, file.Error())
	case errors.As(err, &decision) && isTerminal(a.Stderr):
		message := errorPrefix + errorMessage(err)
		firstLine, _, _ := strings.Cut(message, "\n")
		if recap := decision.Recap(firstLine); recap != "" {
			message += "\n\n" + text.HidePasswords(recap) // don't leave only the options that discard data on screen
		}

		_ = Fprintf(a.Logs, "%s\n", message)
	default:
		_ = Fprintf(a.Logs, errorPrefix+"%s\n", errorMessage(err))
	}

	return ExitCode(err)
}

// errorMessage returns the text to print for err, which may quote an argument that was meant for another flag.
func errorMessage(err error) string {
	return text.HidePasswords(strings.TrimPrefix(err.Error(), errorPrefix))
}
