//! Propagates the trace context.

fn fragment() {
    annals_client::propagate_traces(|| {
        let mut headers = std::collections::HashMap::new();
        opentelemetry::global::get_text_map_propagator(|propagator| propagator.inject(&mut headers));
        headers.remove("traceparent")
    });
}
