// Command mutex-holder holds etcd's concurrency.Mutex, with default settings, for clients/scenarios/bench_takeover.py.
//
// Its arguments are the endpoints. Like the Holder of the Java benchmark, it locks at the line "hold 1" and unlocks at "hold 0", and then
// prints that number.
package main

import (
	"bufio"
	"context"
	"fmt"
	"log"
	"os"
	"strings"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"
)

func main() {
	client, err := clientv3.New(clientv3.Config{Endpoints: os.Args[1:]})
	if err != nil {
		log.Fatal(err)
	}
	session, err := concurrency.NewSession(client)
	if err != nil {
		log.Fatal(err)
	}
	mutex := concurrency.NewMutex(session, "held")
	for input := bufio.NewScanner(os.Stdin); input.Scan(); {
		switch input.Text() {
		case "hold 1":
			err = mutex.Lock(context.Background())
		case "hold 0":
			err = mutex.Unlock(context.Background())
		default:
			err = fmt.Errorf("unknown command %q", input.Text())
		}
		if err != nil {
			log.Fatal(err)
		}
		fmt.Println(strings.TrimPrefix(input.Text(), "hold "))
	}
}
