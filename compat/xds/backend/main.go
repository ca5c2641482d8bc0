//go:build unix

// A gRPC server for compat/programs/test_grpc_xds.py. It listens on the port in its argument, and answers each call with that port.
// The method Hold first prints a line, and waits for SIGUSR1.
package main

import (
	"fmt"
	"log"
	"net"
	"os"
	"os/signal"
	"syscall"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/types/known/wrapperspb"
)

func main() {
	// A server that stops tells its clients so. This one continues, so that only xDS can move their calls.
	signal.Ignore(syscall.SIGTERM)
	released := make(chan os.Signal, 1)
	signal.Notify(released, syscall.SIGUSR1)

	port := os.Args[1]
	answer := func(_ any, stream grpc.ServerStream) error {
		if method, _ := grpc.MethodFromServerStream(stream); method == "/Backend/Hold" {
			fmt.Println("holding")
			<-released
		}
		return stream.SendMsg(wrapperspb.String(port))
	}
	listener, err := net.Listen("tcp", "127.0.0.1:"+port)
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println("listening")
	log.Fatal(grpc.NewServer(grpc.UnknownServiceHandler(answer)).Serve(listener))
}
