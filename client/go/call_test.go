package annals

import (
	"context"
	"slices"
	"testing"
	"time"

	"go.opentelemetry.io/otel/propagation"
	"google.golang.org/grpc/metadata"
)

func TestACallCarriesTheTraceContext(t *testing.T) {
	const parent = "00-0123456789abcdef0123456789abcdef-0123456789abcdef-01"
	ctx := propagation.TraceContext{}.Extract(context.Background(), propagation.MapCarrier{"traceparent": parent})
	sent, _ := metadata.FromOutgoingContext(new(pool).call(ctx, time.Second, "", nil).ctx)
	if !slices.Equal(sent.Get("traceparent"), []string{parent}) {
		t.Errorf("the call has the metadata %v", sent)
	}
}
