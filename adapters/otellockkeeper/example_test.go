package otellockkeeper_test

import (
	"context"
	"fmt"
	"log"
	"strings"

	sdktrace "go.opentelemetry.io/otel/sdk/trace"
	"go.opentelemetry.io/otel/sdk/trace/tracetest"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/adapters/otellockkeeper"
	"github.com/lockkeeper/lockkeeper/lockkeepertest"
)

// This example records the lock wait in a checkout's trace. Metrics group locks by kind, so "order:17"
// is reported as "order".
func Example() {
	spans := tracetest.NewSpanRecorder() // use an exporter in production
	provider := sdktrace.NewTracerProvider(sdktrace.WithSpanProcessor(spans))
	trace := otellockkeeper.NewTrace(
		otellockkeeper.WithTracerProvider(provider), // the default is the global provider
		otellockkeeper.WithLockNames(func(lock string) string {
			kind, _, _ := strings.Cut(lock, ":")
			return kind
		}),
	)
	locks, err := lockkeeper.New(lockkeepertest.NewMemory(), lockkeeper.Config{Trace: trace}) // goredisconn.New(rdb)
	if err != nil {
		log.Fatal(err)
	}
	defer locks.Close(context.Background())

	ctx, checkout := provider.Tracer("shop").Start(context.Background(), "checkout")
	defer checkout.End()
	err = locks.Mutex("order:17").Do(ctx, func(context.Context, *lockkeeper.Lease) error {
		fmt.Println("charging the order")
		return nil
	})
	if err != nil {
		log.Fatal(err)
	}
	for _, span := range spans.Ended() {
		fmt.Println(span.Name(), "is a part of the checkout:", span.Parent().Equal(checkout.SpanContext()))
	}
	// Output:
	// charging the order
	// lockkeeper.acquire is a part of the checkout: true
	// lockkeeper.release is a part of the checkout: true
}
