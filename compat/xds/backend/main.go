//go:build unix

// A gRPC server for compat/programs/test_grpc_xds.py. It listens on the port in its first argument, and answers each call with that
// port. A second argument replaces the host 127.0.0.1. The method Hold first prints a line, and waits for SIGUSR1. The method Gather
// waits until it has 10,000 open calls.
package main

import (
	"fmt"
	"log"
	"net"
	"os"
	"os/signal"
	"sync/atomic"
	"syscall"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/types/known/wrapperspb"
)

const gatherCount = 10_000

func main() {
	// A server that stops tells its clients so. This one continues, so that only xDS can move their calls.
	signal.Ignore(syscall.SIGTERM)
	released := make(chan os.Signal, 1)
	signal.Notify(released, syscall.SIGUSR1)

	host, port := "127.0.0.1", os.Args[1]
	if len(os.Args) > 2 {
		host = os.Args[2]
	}
	var waiting atomic.Int32
	gathered := make(chan struct{})
	answer := func(_ any, stream grpc.ServerStream) error {
		switch method, _ := grpc.MethodFromServerStream(stream); method {
		case "/Backend/Hold":
			fmt.Println("holding")
			<-released
		case "/Backend/Gather":
			if waiting.Add(1) == gatherCount {
				close(gathered)
			}
			<-gathered
		}
		return stream.SendMsg(wrapperspb.String(port))
	}
	listener, err := net.Listen("tcp", net.JoinHostPort(host, port))
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println("listening")
	log.Fatal(grpc.NewServer(grpc.UnknownServiceHandler(answer)).Serve(listener))
}
