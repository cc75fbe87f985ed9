module annals.example/annals

go 1.23

// These are the oldest supported versions. `check full` also tests recent ones.
require (
	github.com/BurntSushi/toml v1.4.0
	github.com/google/uuid v1.6.0
	go.opentelemetry.io/otel v1.28.0
	go.opentelemetry.io/otel/trace v1.28.0
	google.golang.org/grpc v1.64.1
	google.golang.org/protobuf v1.34.2
)

require google.golang.org/genproto/googleapis/rpc v0.0.0-20240318140521-94a12d6c2237

require (
	golang.org/x/net v0.26.0 // indirect
	golang.org/x/sys v0.21.0 // indirect
	golang.org/x/text v0.16.0 // indirect
)
