package otellockkeeper

import (
	"context"
	"errors"
	"strings"
	"time"

	"go.opentelemetry.io/otel"
	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/codes"
	"go.opentelemetry.io/otel/metric"
	"go.opentelemetry.io/otel/trace"

	"github.com/lockkeeper/lockkeeper"
)

const scope = "github.com/lockkeeper/lockkeeper/adapters/otellockkeeper"

const (
	lockName  = attribute.Key("lockkeeper.lock.name")
	lockFence = attribute.Key("lockkeeper.lock.fence")

	// errorType is the attribute of
	// https://opentelemetry.io/docs/specs/semconv/general/recording-errors/.
	errorType = attribute.Key("error.type")
)

// An Option configures [NewTrace].
type Option func(*config)

type config struct {
	tracers trace.TracerProvider
	meters  metric.MeterProvider
	nameOf  func(lock string) string
}

// WithTracerProvider sends spans to this provider instead of the global one.
func WithTracerProvider(p trace.TracerProvider) Option { return func(c *config) { c.tracers = p } }

// WithMeterProvider sends metrics to this provider instead of the global one.
func WithMeterProvider(p metric.MeterProvider) Option { return func(c *config) { c.meters = p } }

// WithLockNames labels metrics by lock name. nameOf maps each name to an attribute value, such as
// "order:17" to "order". Keep the cardinality low: every distinct value uses memory in this process and
// in the metrics backend.
func WithLockNames(nameOf func(lock string) string) Option {
	return func(c *config) { c.nameOf = nameOf }
}

// A reporter turns the events of a client into spans and metrics.
type reporter struct {
	config
	tracer trace.Tracer

	acquire, renewal, delay metric.Float64Histogram
	leases                  metric.Int64UpDownCounter
	losses                  metric.Int64Counter
}

// NewTrace returns a Trace for Config.Trace. Several clients can share it.
func NewTrace(opts ...Option) *lockkeeper.Trace {
	r := &reporter{tracers: otel.GetTracerProvider(), meters: otel.GetMeterProvider()}
	for _, opt := range opts {
		opt(&r.config)
	}

	r.tracer = r.tracers.Tracer(scope)
	r.instruments()
	return &lockkeeper.Trace{
		Acquire: r.acquired,
		Release: r.released,
		Renew: func(t lockkeeper.RenewTrace) {
			r.renewal.Record(context.Background(), t.Took.Seconds(), metric.WithAttributes(typeOf(t.Err)...))
		},
		Grant: func(t lockkeeper.GrantTrace) { r.leases.Add(context.Background(), 1, r.named(t.Lease.Name())) },
		End:   func(t lockkeeper.EndTrace) { r.leases.Add(context.Background(), -1, r.named(t.Lease.Name())) },
		Lose:  func(t lockkeeper.LoseTrace) { r.losses.Add(context.Background(), 1, r.named(t.Lease.Name())) },
		Late:  func(by time.Duration) { r.delay.Record(context.Background(), by.Seconds()) },
	}
}

func (r *reporter) instruments() {
	meter := r.meters.Meter(scope)
	seconds := func(name, description string) metric.Float64Histogram {
		h, err := meter.Float64Histogram(name, metric.WithUnit("s"), metric.WithDescription(description),
			metric.WithExplicitBucketBoundaries(0.001, 0.005, 0.025, 0.1, 0.5, 2.5, 10, 60, 300, 1800, 7200))
		report(err)
		return h
	}

	r.acquire = seconds("lockkeeper.acquire.duration", "Duration of lock acquisition calls, whether or not they succeeded.")
	r.renewal = seconds("lockkeeper.renewal.duration", "Duration of lease renewal requests.")
	r.delay = seconds("lockkeeper.wakeup.delay", "Delay with which the client woke up to renew or check its leases.")
	var err error
	r.leases, err = meter.Int64UpDownCounter("lockkeeper.lease.count", metric.WithUnit("{lease}"), metric.WithDescription("Number of leases held by this process."))
	report(err)
	r.losses, err = meter.Int64Counter("lockkeeper.lease.losses", metric.WithUnit("{loss}"), metric.WithDescription("Number of leases lost before they were released."))
	report(err)
}

func report(err error) {
	if err != nil {
		otel.Handle(err)
	}
}

func (r *reporter) acquired(t lockkeeper.AcquireTrace) {
	failure := typeOf(t.Err)
	r.acquire.Record(t.Context, t.Took.Seconds(), metric.WithAttributes(failure...), r.named(t.Name))
	isExpected := !t.Wait && errors.Is(t.Err, lockkeeper.ErrHeld)
	r.span(t.Context, "lockkeeper.acquire", t.Name, t.Lease, t.Took, t.Err, isExpected)
}

func (r *reporter) released(t lockkeeper.ReleaseTrace) {
	r.span(t.Context, "lockkeeper.release", t.Lease.Name(), t.Lease, t.Took, t.Err, false)
}

// span records a span for a completed call.
func (r *reporter) span(ctx context.Context, call, name string, lease *lockkeeper.Lease, took time.Duration, err error, isExpected bool) {
	now := time.Now()
	attributes := append(typeOf(err), nameAttribute(name))
	if lease != nil {
		attributes = append(attributes, lockFence.String(lease.Fence().String()))
	}

	_, span := r.tracer.Start(ctx, call, trace.WithTimestamp(now.Add(-took)), trace.WithAttributes(attributes...))
	if err != nil && !isExpected {
		span.SetStatus(codes.Error, err.Error())
	}

	span.End(trace.WithTimestamp(now))
}

// named returns a lock's metric attributes.
func (r *reporter) named(lock string) metric.MeasurementOption {
	if r.nameOf == nil {
		return metric.WithAttributes()
	}

	return metric.WithAttributes(nameAttribute(r.nameOf(lock)))
}

// nameAttribute returns the lock name attribute as valid UTF-8, because one invalid string makes exporters drop the
// whole export.
func nameAttribute(name string) attribute.KeyValue {
	return lockName.String(strings.ToValidUTF8(name, "\uFFFD"))
}

// typeOf returns the attribute for an error, or none for nil.
func typeOf(err error) []attribute.KeyValue {
	if err == nil {
		return nil
	}

	for _, known := range []struct {
		err  error
		name string
	}{
		{lockkeeper.ErrQueueFull, "queue_full"}, {lockkeeper.ErrHeld, "held"}, {lockkeeper.ErrLost, "lost"},
		{lockkeeper.ErrUnavailable, "unavailable"}, {lockkeeper.ErrClosed, "closed"},
	} {
		if errors.Is(err, known.err) {
			return []attribute.KeyValue{errorType.String(known.name)}
		}
	}

	return []attribute.KeyValue{errorType.String("_OTHER")}
}
