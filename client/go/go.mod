module annals.example/annals

go 1.27

// These are the oldest versions that work. internal/latest.mod has the latest, and `check full` tests both.
require (
	github.com/BurntSushi/toml v1.4.0
	github.com/google/uuid v1.6.0
	go.opentelemetry.io/otel v1.37.0
	go.opentelemetry.io/otel/trace v1.37.0
	google.golang.org/genproto/googleapis/rpc v0.0.0-20250707201910-8d1bb00bc6a7
	google.golang.org/grpc v1.75.0
	google.golang.org/protobuf v1.36.6
)

require (
	golang.org/x/net v0.41.0 // indirect
	golang.org/x/sys v0.33.0 // indirect
	golang.org/x/text v0.26.0 // indirect
)
