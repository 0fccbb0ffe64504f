package cli

import (
	"errors"
	"fmt"
	"strings"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/child"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/config"
	"github.com/lockkeeper/lockkeeper/internal/store"
	"github.com/lockkeeper/lockkeeper/internal/text"
)

// The exit codes of every command. Those from 64 on are from sysexits.h, except 76. A command that runs
// another one also has that one's codes, and 126 and 127 if it can't start it.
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

// A usageError is a mistake in the command line, the environment or a file.
type usageError struct{ error }

func (e usageError) Unwrap() error { return e.error }

// Usagef returns an error about a mistake in the command line, the environment or a file.
func Usagef(format string, args ...any) error { return usageError{fmt.Errorf(format, args...)} }

// An unavailableError means that Redis or a database can't be reached, or refuses a request.
type unavailableError struct{ error }

func (e unavailableError) Unwrap() error { return e.error }

// Unavailable marks an error as an error of Redis or of a database.
func Unavailable(err error) error { return unavailableError{err} }

// IsUnavailable reports whether Unavailable has marked an error.
func IsUnavailable(err error) bool { return errors.As(err, new(unavailableError)) }

// A timeoutError means that the time of --timeout has passed.
type timeoutError struct{ error }

// Timeout marks an error as a timeout of --timeout.
func Timeout(err error) error { return timeoutError{err} }

// A codedError ends the program with its own exit code.
type codedError struct {
	code  int
	error // nil if there is no message
}

// Exit returns an error that ends the program with a code. err is nil if there is no message.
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
	var usage usageError
	var file *config.Errors
	var late timeoutError
	var coded codedError
	switch {
	case err == nil:
		return ExitOK
	case errors.As(err, &coded):
		return coded.code
	case errors.As(err, &usage), errors.As(err, &file),
		errors.Is(err, store.ErrURL), errors.Is(err, lockkeeper.ErrInvalid):
		return ExitUsage
	case IsUnavailable(err), errors.Is(err, lockkeeper.ErrUnavailable):
		return ExitUnavailable
	case errors.As(err, &late):
		return ExitTimeout
	}

	return ExitFailed
}

// finish prints the error and returns the exit code. With --log-format json the error is a record of the
// log.
func (a *App) finish(err error) int {
	defer a.Logs.Close()

	var file *config.Errors
	var coded codedError
	inJSON := a.Log != nil && a.LogFormat == "json"
	switch {
	case err == nil, errors.As(err, &coded) && coded.error == nil:
	case errors.As(err, &file) && inJSON:
		a.Log.Error("nothing was touched", "errors", strings.Split(file.Error(), "\n"), "exit_code", ExitCode(err))
	case inJSON:
		a.Log.Error(strings.TrimPrefix(err.Error(), "lockkeeper: "), "exit_code", ExitCode(err))
	case errors.As(err, &file): // each line begins with its place, which editors can jump to
		fmt.Fprintf(a.Logs, "lockkeeper: %s; nothing was changed\n%s\n", text.Count(len(file.List)+file.More, "error", "errors"), plainText(file.Error()))
	default:
		fmt.Fprintf(a.Logs, "lockkeeper: %s\n", plainText(strings.TrimPrefix(err.Error(), "lockkeeper: ")))
	}

	return ExitCode(err)
}
