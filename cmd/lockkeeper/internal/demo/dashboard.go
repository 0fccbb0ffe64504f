package demo

import (
	"context"
	"net"
	"sync"

	"github.com/lockkeeper/lockkeeper/internal/admin/monitor"
	"github.com/lockkeeper/lockkeeper/internal/admin/web"
)

// serve serves the dashboard on a free loopback port until stop is called.
func (e *environment) serve(ctx context.Context) (stop func(), err error) {
	listener, err := new(net.ListenConfig).Listen(ctx, "tcp", "127.0.0.1:0")
	if err != nil {
		return nil, err
	}

	e.dashboardURL = "http://" + listener.Addr().String()

	collector := monitor.NewCollector(e.locks)
	collector.Commands = e.app.StandaloneCommands()
	collector.Record()

	ctx, cancel := context.WithCancel(ctx)
	var server sync.WaitGroup
	server.Go(func() {
		if err := web.Serve(ctx, listener, web.Handler(web.Config{Collector: collector, OutputFor: web.Anonymous})); err != nil {
			e.app.Log.Warn("the dashboard has stopped", "error", err)
		}
	})

	return func() {
		cancel()
		server.Wait()
		collector.Close()
	}, nil
}
