package breaker

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"strings"

	"github.com/lockkeeper/lockkeeper/internal/redis/script"
)

// ErrUnresponsive means that the server isn't replying to in-flight requests, although none of them has failed yet.
var ErrUnresponsive = errors.New("the server is unresponsive")

// An UnsentError reports that a request failed before it was sent.
type UnsentError struct {
	Err     error // why the request failed
	Failure error // why it was queued, or nil if the server is healthy
}

// Error speaks only of this attempt, because it may follow one that did reach the server.
func (e *UnsentError) Error() string {
	if e.Failure == nil {
		return fmt.Sprintf("%v, before this attempt was sent", e.Err)
	}

	adapter, _, _ := strings.Cut(e.Err.Error(), ": ") // script.ContextError starts both errors with this name
	failure := strings.TrimPrefix(e.Failure.Error(), adapter+": ")
	return fmt.Sprintf("%v, before this attempt was sent: %s", e.Err, failure)
}

func (e *UnsentError) Unwrap() []error {
	if e.Failure == nil {
		return []error{e.Err}
	}

	return []error{e.Err, e.Failure}
}

// IsUnsent reports whether err proves that the request was never sent.
func IsUnsent(err error) bool {
	return err != nil && (errors.As(err, new(*UnsentError)) || script.DialError(err) != nil)
}

// A FewReplicasError reports that WAIT counted too few replicas. It becomes the UnsentError.Failure of requests that
// were queued behind that WAIT.
type FewReplicasError struct{ Have int }

func (e *FewReplicasError) Error() string {
	return fmt.Sprintf("only %d replicas have confirmed the write before it", e.Have)
}

// IsHealthy reports whether a ping that returned err shows a healthy server, and so closes the breaker.
func IsHealthy(err error) bool { return classify(err) == responded }

// An outcome is what a request's result reveals about the server's health.
type outcome int

const (
	unknown outcome = iota
	responded
	lacksReplicas
	failed
)

// classify returns the outcome of a request that returned err. Some error replies count as failures: clients close
// their connection to a replica, and a loading or busy server would reject all other requests too.
func classify(err error) outcome {
	if err == nil {
		return responded
	}

	switch line := script.ErrorText(err); {
	case line != "" && script.RefusesAll(line):
		return failed
	case line != "":
		return responded
	case errors.As(err, new(*UnsentError)), errors.As(err, new(*script.PanicError)), errors.Is(err, context.Canceled):
		return unknown
	case errors.As(err, new(*FewReplicasError)):
		return lacksReplicas
	case isNetworkError(err):
		return failed
	}

	return unknown // rejected by the client itself, for example in an application's hook
}

// isNetworkError reports whether err is a connection error or a timeout.
func isNetworkError(err error) bool {
	isCut := errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) || errors.Is(err, io.ErrClosedPipe) || script.Closed(err)
	return isCut || errors.As(err, new(net.Error))
}

// MayBeRestarting reports whether err is a connection error, a timeout or the reply of a server that is loading its data.
func MayBeRestarting(err error) bool {
	if line := script.ErrorText(err); line != "" {
		return script.Code(line) == "LOADING"
	}

	return isNetworkError(err)
}
