// A gRPC client for compat/programs/test_grpc_xds.py. It knows nothing of Tenure. compat/grpc-java is the same program in Java.
//
// It serves HTTP on the port in its argument. GET /SERVICE/METHOD makes one call to xds:///SERVICE, and returns the response, or
// status 502 with the number of the gRPC status and its message.
package main

import (
	"fmt"
	"log"
	"net/http"
	"os"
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
	log.Fatal(http.ListenAndServe("127.0.0.1:"+os.Args[1], mux))
}

func call(w http.ResponseWriter, r *http.Request) {
	var response wrapperspb.StringValue
	err := channel(r.PathValue("service")).Invoke(r.Context(), "/Backend/"+r.PathValue("method"), &emptypb.Empty{}, &response)
	if err != nil {
		http.Error(w, fmt.Sprintf("%d %v", status.Code(err), err), http.StatusBadGateway)
		return
	}
	fmt.Fprint(w, response.Value)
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
