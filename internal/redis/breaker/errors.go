package breaker

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"

	"github.com/lockkeeper/lockkeeper/internal/redis/script"
)

// ErrUnresponsive is the failure of a server that leaves its requests unanswered, although none of them has ended yet.
var ErrUnresponsive = errors.New("the server is silent")

// An UnsentError is the error of a request that has never left the process.
type UnsentError struct {
	Err     error // why the request has ended
	Failure error // why it had to wait, or nil if the server has not failed
}

func (e *UnsentError) Error() string {
	if e.Failure == nil {
		return fmt.Sprintf("%v, before the request was sent", e.Err)
	}

	return fmt.Sprintf("%v, before the request was sent: %v", e.Err, e.Failure)
}

func (e *UnsentError) Unwrap() []error {
	if e.Failure == nil {
		return []error{e.Err}
	}

	return []error{e.Err, e.Failure}
}

// IsUnsent reports whether an error proves that its request has never left the process.
func IsUnsent(err error) bool {
	return err != nil && (errors.As(err, new(*UnsentError)) || script.DialError(err) != nil)
}

// A FewReplicasError says that WAIT has counted too few replicas. It is the Failure of requests that have had to wait
// behind such ones.
type FewReplicasError struct{ Have int }

func (e *FewReplicasError) Error() string {
	return fmt.Sprintf("only %d replicas have confirmed the write before it", e.Have)
}

// IsHealthy reports whether the result of a ping opens its gate.
func IsHealthy(err error) bool { return classify(err) == responded }

// An outcome is what the end of a request says about its server.
type outcome int

const (
	unknown outcome = iota
	responded
	lacksReplicas
	failed
)

// classify returns the outcome of a request with this error. Some answers count as failures: a client closes its connection
// to a replica, and a server that is loading or busy would refuse all other requests too.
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

	return unknown // the client itself refuses this request, for example in a hook of the application
}

// isNetworkError also covers a deadline.
func isNetworkError(err error) bool {
	isCut := errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) || errors.Is(err, io.ErrClosedPipe) || script.Closed(err)
	return isCut || errors.As(err, new(net.Error))
}
