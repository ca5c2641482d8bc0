// A gRPC client for compat/programs/test_grpc_xds.py. It knows nothing of Tenure. compat/grpc-java is the same program in Java.
//
// It serves HTTP on the port in its argument. GET /SERVICE/METHOD makes one call to xds:///SERVICE, and returns the response, or
// status 502 with the number of the gRPC status and its message. GET /SERVICE/METHOD/COUNT makes that many calls at once, and returns
// the first failure, or else one response.
package main

import (
	"fmt"
	"log"
	"net/http"
	"os"
	"strconv"
	"sync"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/emptypb"
	"google.golang.org/protobuf/types/known/wrapperspb"
)

var (
	mutex    sync.Mutex
	channels = map[string]*grpc.ClientConn{}
)

func main() {
	mux := http.NewServeMux()
	mux.HandleFunc("GET /{service}/{method}", call)
	mux.HandleFunc("GET /{service}/{method}/{count}", call)
	log.Fatal(http.ListenAndServe("127.0.0.1:"+os.Args[1], mux))
}

func call(w http.ResponseWriter, r *http.Request) {
	count, err := strconv.Atoi(r.PathValue("count"))
	if err != nil {
		count = 1
	}
	conn, method := channel(r.PathValue("service")), "/Backend/"+r.PathValue("method")
	responses := make([]wrapperspb.StringValue, count)
	results := make(chan error, count)
	for i := range responses {
		go func() { results <- conn.Invoke(r.Context(), method, &emptypb.Empty{}, &responses[i]) }()
	}
	for range count {
		if err := <-results; err != nil {
			http.Error(w, fmt.Sprintf("%d %v", status.Code(err), err), http.StatusBadGateway)
			return
		}
	}
	fmt.Fprint(w, responses[count-1].Value)
}

func channel(service string) *grpc.ClientConn {
	mutex.Lock()
	defer mutex.Unlock()
	if channels[service] == nil {
		conn, err := grpc.NewClient("xds:///"+service, grpc.WithTransportCredentials(insecure.NewCredentials()))
		if err != nil {
			log.Fatal(err)
		}
		channels[service] = conn
	}
	return channels[service]
}
