// Idle opens clients that each hold a lease and a watch, for scripts/probes.sh. It prints "ready", and runs until one of them fails.
package main

import (
	"context"
	"flag"
	"fmt"
	"log"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	tenure "github.com/tenure/tenure/clients/go"
)

func main() {
	count := flag.Int("clients", 1000, "number of clients, which connect to TENURE_ENDPOINTS")
	flag.Parse()
	// The timers of real clients do not fire together, which would be cheaper for the server.
	pace := time.Tick(10 * time.Second / time.Duration(*count))
	for n := range *count {
		<-pace
		if err := open(context.Background(), fmt.Sprintf("idle/%d/", n)); err != nil {
			log.Fatal(err)
		}
	}
	fmt.Println("ready")
	select {}
}

func open(ctx context.Context, prefix string) error {
	client, err := tenure.Connect(clientv3.Config{})
	if err != nil {
		return err
	}
	session, err := client.NewSession(ctx)
	if err != nil {
		return err
	}
	context.AfterFunc(session.Context(), func() { log.Fatal(session.Err()) })
	read, err := client.Get(ctx, prefix)
	if err != nil {
		return err
	}
	go func() {
		for _, err := range client.WatchPrefix(ctx, prefix, read.Header.Revision) {
			if err != nil {
				log.Fatal(err)
			}
		}
	}()
	return nil
}
