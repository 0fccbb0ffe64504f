package web

import (
	"context"
	"net"
	"net/http"
	"time"
)

// Serve answers requests on a listener until ctx ends. Requests in progress then have a few
// seconds to end.
func Serve(ctx context.Context, listener net.Listener, handler http.Handler) error {
	server := &http.Server{
		Handler:           handler,
		BaseContext:       func(net.Listener) context.Context { return ctx }, // its end ends the streams of events
		ReadHeaderTimeout: 5 * time.Second,
		ReadTimeout:       10 * time.Second,
		WriteTimeout:      30 * time.Second,
		IdleTimeout:       2 * time.Minute,
		MaxHeaderBytes:    32 << 10,
	}
	ended := make(chan error, 1)
	go func() { ended <- server.Serve(listener) }()
	select {
	case err := <-ended:
		return err
	case <-ctx.Done():
	}

	grace, cancel := context.WithTimeout(context.WithoutCancel(ctx), 3*time.Second)
	defer cancel()

	err := server.Shutdown(grace)
	if err != nil {
		err = server.Close() // do not wait for a client that reads nothing
	}

	<-ended
	return err
}
