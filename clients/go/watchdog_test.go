// Tests of the times at which a watch stream is probed and given up, with a simulated clock.

package tenure

import (
	"context"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
)

type fakeWatch struct {
	pb.Watch_WatchClient
	ctx       context.Context
	responses chan *pb.WatchResponse
}

func (f fakeWatch) Recv() (*pb.WatchResponse, error) {
	select {
	case response := <-f.responses:
		return response, nil
	case <-f.ctx.Done():
		return nil, f.ctx.Err()
	}
}

// judged returns what happens within 11.5 s to a stream whose server responds only to one kind of request.
func judged(dog *watchdog, answered *pb.WatchRequest, isRead bool) (log string) {
	ctx, cancel := context.WithTimeout(context.Background(), 11500*time.Millisecond)
	defer cancel()
	stream, began := fakeWatch{ctx: ctx, responses: make(chan *pb.WatchResponse, 1)}, time.Now()
	note := func(what string) { log += fmt.Sprintf("%s at %v; ", what, time.Since(began)) }
	receive := dog.guard(subscription{ctx, func() { note("reopen"); cancel() }, new(traffic)}, stream, func(request *pb.WatchRequest) {
		if note(map[*pb.WatchRequest]string{progressRequest: "progress", pingRequest: "ping"}[request]); request == answered {
			stream.responses <- &pb.WatchResponse{}
		}
	})
	for isRead && ctx.Err() == nil {
		_, _ = receive()
	}
	<-ctx.Done()
	synctest.Wait()
	return log
}

func TestOnlyASilentStreamIsOpenedAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dog := newWatchdog()
		for _, result := range [][2]string{
			{judged(dog, progressRequest, true), "progress at 4s; progress at 8s; "},
			{judged(dog, pingRequest, true), "progress at 4s; ping at 5s; progress at 9s; ping at 10s; "},
			{judged(dog, nil, false), "progress at 4s; "},
			{judged(dog, nil, true), "progress at 4s; ping at 5s; reopen at 7s; "},
			{judged(dog, nil, true), "progress at 4s; ping at 5s; reopen at 9s; "},
		} {
			if result[0] != result[1] {
				t.Errorf("got %q, want %q", result[0], result[1])
			}
		}
	})
}
