package main

import (
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"

	"annals.example/annals/internal/pb"
)

// measureFloor measures unary calls of the size of a point read to a tonic server that does nothing.
func measureFloor(clients int) {
	keys := os.Getenv("SERVER_KEYS")
	server := exec.Command(os.Getenv("ANNALS")+"-bench", "floor", keys)
	input, output := must(server.StdinPipe()), must(server.StdoutPipe())
	if err := server.Start(); err != nil {
		fmt.Fprintln(os.Stderr, "SKIPPED floor: build annals-bench:", err)
		return
	}
	var address string
	must(fmt.Fscan(output, &address))
	tls := must(credentials.NewClientTLSFromFile(filepath.Join(keys, "server.pem"), "localhost"))
	connection := must(grpc.NewClient(address, grpc.WithTransportCredentials(tls)))
	call := workload{run: func(session, *rand.Rand) int64 {
		request := &pb.TransactRequest{TxData: accountByID.datalog}
		check(connection.Invoke(ctx, "/annals.v1.TransactService/Transact", request, &pb.TransactResponse{}))
		return 0
	}}
	compare([]entry{{"floor", call, system{"tonic", fmt.Sprint(server.Process.Pid), func() session { return annalsSession{} }}}}, clients)
	check(connection.Close())
	check(input.Close())
	check(server.Wait())
}
