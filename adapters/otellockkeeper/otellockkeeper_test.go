package otellockkeeper_test

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/codes"
	"go.opentelemetry.io/otel/sdk/metric"
	"go.opentelemetry.io/otel/sdk/metric/metricdata"
	"go.opentelemetry.io/otel/sdk/trace"
	"go.opentelemetry.io/otel/sdk/trace/tracetest"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/adapters/otellockkeeper"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
	"github.com/lockkeeper/lockkeeper/lockkeepertest"
)

// A backend records spans and metrics.
type backend struct {
	spans   *tracetest.InMemoryExporter
	tracers *trace.TracerProvider
	metrics *metric.ManualReader
}

func newBackend() *backend {
	spans := tracetest.NewInMemoryExporter()
	tracers := trace.NewTracerProvider(trace.WithSyncer(spans))
	return &backend{spans: spans, tracers: tracers, metrics: metric.NewManualReader()}
}

// newTrace returns a trace that reports to the backend.
func (b *backend) newTrace(opts ...otellockkeeper.Option) *lockkeeper.Trace {
	meters := metric.NewMeterProvider(metric.WithReader(b.metrics))
	opts = append(opts, otellockkeeper.WithTracerProvider(b.tracers), otellockkeeper.WithMeterProvider(meters))
	return otellockkeeper.NewTrace(opts...)
}

func newLocks(t *testing.T, server lockkeeper.Conn, trace *lockkeeper.Trace) *lockkeeper.Client {
	t.Helper()
	locks, err := lockkeeper.New(server, lockkeeper.Config{Trace: trace})
	require.NoError(t, err)
	t.Cleanup(func() { _ = locks.Close(t.Context()) }) // the server ends with the test
	return locks
}

// requireSpans checks the spans that have ended since its last call, each formatted as "name attributes status".
func (b *backend) requireSpans(t *testing.T, want ...string) tracetest.SpanStubs {
	t.Helper()
	spans := b.spans.GetSpans()
	b.spans.Reset()
	var got []string
	for _, s := range spans {
		got = append(got, strings.TrimSpace(fmt.Sprintln(s.Name, encode(s.Attributes...), s.Status.Code)))
	}
	require.SliceEqual(t, got, want)
	return spans
}

func encode(attributes ...attribute.KeyValue) string {
	set := attribute.NewSet(attributes...)
	return set.Encoded(attribute.DefaultEncoder())
}

// collectMetrics returns the metrics as "name{attributes}": a sum, or how many values a histogram has.
func (b *backend) collectMetrics(t *testing.T) map[string]int64 {
	t.Helper()
	var data metricdata.ResourceMetrics
	require.NoError(t, b.metrics.Collect(t.Context(), &data))

	got := make(map[string]int64)
	for _, m := range data.ScopeMetrics[0].Metrics {
		switch d := m.Data.(type) {
		case metricdata.Sum[int64]:
			for _, p := range d.DataPoints {
				got[m.Name+"{"+encode(p.Attributes.ToSlice()...)+"}"] = p.Value
			}
		case metricdata.Histogram[float64]:
			for _, p := range d.DataPoints {
				got[m.Name+"{"+encode(p.Attributes.ToSlice()...)+"}"] = int64(p.Count)
			}
		}
	}
	return got
}

func TestAcquireAndReleaseCreateChildSpans(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b, server := newBackend(), lockkeepertest.NewMemory()
		locks := newLocks(t, server, b.newTrace())
		ctx, parent := b.tracers.Tracer("test").Start(t.Context(), "parent")

		lease, err := locks.Mutex("orders\xff").Acquire(ctx)
		require.NoError(t, err)
		time.Sleep(time.Millisecond) // so that the release begins later
		fence := lease.Fence().String()
		require.NoError(t, lease.Release(ctx))

		spans := b.requireSpans(t,
			"lockkeeper.acquire lockkeeper.lock.fence="+fence+",lockkeeper.lock.name=orders\uFFFD Unset",
			"lockkeeper.release lockkeeper.lock.fence="+fence+",lockkeeper.lock.name=orders\uFFFD Unset")
		for _, span := range spans {
			assert.Equal(t, span.Parent.SpanID(), parent.SpanContext().SpanID(), span.Name)
			assert.GreaterOrEqual(t, span.EndTime.Sub(span.StartTime), 0, span.Name)
		}
		assert.Greater(t, spans[1].StartTime.Sub(spans[0].EndTime), 0, "the release must start after the acquire")
	})
}

func TestHeldLockIsASpanErrorOnlyAfterWaiting(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b, server := newBackend(), lockkeepertest.NewMemory()
		locks := newLocks(t, server, b.newTrace())
		server.Set(lockkeeper.DefaultPrefix+"orders", "another", 0)

		_, err := locks.Mutex("orders").Try(t.Context())
		require.ErrorIs(t, err, lockkeeper.ErrHeld)
		_, err = locks.Mutex("orders", lockkeeper.WithMaxWait(200*time.Millisecond)).Acquire(t.Context())
		require.Error(t, err)

		spans := b.requireSpans(t,
			"lockkeeper.acquire error.type=held,lockkeeper.lock.name=orders Unset",
			"lockkeeper.acquire error.type=held,lockkeeper.lock.name=orders Error")
		assert.Equal(t, spans[1].Status.Code, codes.Error)
		assert.NotEqual(t, spans[1].Status.Description, "")
	})
}

func TestMetricsCountLockEvents(t *testing.T) {
	kind := otellockkeeper.WithLockNames(func(lock string) string { return strings.TrimRight(lock, "0123456789") })
	for name, tt := range map[string]struct {
		opts []otellockkeeper.Option
		kind string // as an attribute
	}{
		"without names": {},
		"with names":    {opts: []otellockkeeper.Option{kind}, kind: "lockkeeper.lock.name=order"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				b, server := newBackend(), lockkeepertest.NewMemory()
				trace := b.newTrace(tt.opts...)
				trace.Late(time.Second)
				locks := newLocks(t, server, trace)

				var leases []*lockkeeper.Lease
				for i := range 3 {
					lease, err := locks.Mutex(fmt.Sprint("order", i)).Try(t.Context())
					require.NoError(t, err)
					leases = append(leases, lease)
				}
				require.NoError(t, leases[0].Extend(t.Context(), time.Minute))
				server.Set(lockkeeper.DefaultPrefix+"order1", "another", 0)
				require.ErrorIs(t, leases[1].Release(t.Context()), lockkeeper.ErrLost)
				_, err := locks.Mutex("order1").Try(t.Context())
				require.ErrorIs(t, err, lockkeeper.ErrHeld)

				got := b.collectMetrics(t)
				held := strings.TrimSuffix("error.type=held,"+tt.kind, ",")
				for metric, want := range map[string]int64{
					"lockkeeper.acquire.duration{" + tt.kind + "}": 3,
					"lockkeeper.acquire.duration{" + held + "}":    1,
					"lockkeeper.renewal.duration{}":                1,
					"lockkeeper.wakeup.delay{}":                    1,
					"lockkeeper.lease.count{" + tt.kind + "}":      2,
					"lockkeeper.lease.losses{" + tt.kind + "}":     1,
				} {
					assert.Equal(t, got[metric], want, metric, got)
				}
			})
		})
	}
}
