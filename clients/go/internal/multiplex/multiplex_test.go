// Tests of the rules for clients in clients/spec/multiplexing.md.

package multiplex

import (
	"context"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/tenure/tenure/clients/go/tenurepb"
)

func TestOnlyABusyEndpointHasAStream(t *testing.T) {
	simulate(t, func(e *endpoint) {
		for range 20 {
			equal(e, e.get(), ordinary)
			advance(300 * time.Millisecond)
		}
		equal(e, len(e.opened()), 0)
		s := e.makeBusy()
		equal(e, e.get(), multiplexed)
		advance(2 * time.Second)
		equal(e, s.isHalfClosed.Load(), true)
		advance(time.Second)
		equal(e, s.Context().Err(), context.Canceled)
		e.makeBusy()
		equal(e, e.get(), multiplexed)
	})
}

func TestFailedProbesDelayNoCallAndBecomeRare(t *testing.T) {
	for duration, onProbe := range map[time.Duration]func(context.Context) error{
		0:            func(context.Context) error { return status.Error(codes.Unimplemented, "") },
		probeTimeout: func(ctx context.Context) error { <-ctx.Done(); return ctx.Err() },
	} {
		simulate(t, func(e *endpoint) {
			e.onProbe = onProbe
			for i := range 12 {
				began := time.Now()
				e.makeBusy()
				equal(e, e.get(), ordinary)
				equal(e, time.Since(began), 0)
				equal(e, len(e.opened()), i+1)
				advance(duration + min(10*time.Second<<i, time.Hour) - 1)
				e.makeBusy()
				equal(e, len(e.opened()), i+1)
				advance(1)
			}
		})
	}
}

func TestBulkReadsAreOrdinary(t *testing.T) {
	simulate(t, func(e *endpoint) {
		e.makeBusy()
		end := []byte("z")
		equal(e, e.send(e.Context(), &pb.RangeRequest{RangeEnd: end}), ordinary)
		equal(e, e.send(e.Context(), &pb.RangeRequest{RangeEnd: end, Limit: keyCountMax + 1}), ordinary)
		equal(e, e.send(e.Context(), &pb.RangeRequest{RangeEnd: end, CountOnly: true}), multiplexed)
		// The endpoint holds back multiplexed calls that have a limit.
		equal(e, (<-e.start(time.Second, &pb.RangeRequest{RangeEnd: end, Limit: keyCountMax})).code, codes.DeadlineExceeded)
	})
}

func TestCallsThatDoNotFitAreOrdinary(t *testing.T) {
	simulate(t, func(e *endpoint) {
		s := e.makeBusy()
		for _, option := range []grpc.CallOption{Allow{}, grpc.MaxCallRecvMsgSize(99), grpc.Trailer(new(metadata.MD)), grpc.UseCompressor("")} {
			equal(e, e.get(option), ordinary)
		}
		for _, name := range []string{"token", "traceparent"} {
			equal(e, e.send(metadata.AppendToOutgoingContext(e.Context(), name, "x"), &pb.RangeRequest{}), ordinary)
		}
		equal(e, e.send(e.Context(), &pb.RangeRequest{Key: make([]byte, batchBytesMax)}), ordinary)
		equal(e, e.send(e.Context(), &pb.RangeRequest{Key: []byte("key")}, grpc.MaxCallSendMsgSize(4)).code, codes.ResourceExhausted)
		equal(e, e.conn.Invoke(e.Context(), "/etcdserverpb.KV/Compact", &pb.CompactionRequest{}, &pb.RangeResponse{}, e.allow), nil)
		equal(e, (<-e.hold(0)).code, codes.DeadlineExceeded)
		equal(e, s.lastCall.Load(), nil)

		call := e.hold(time.Hour)
		s.answer(&tenurepb.CallResult{Id: 1, Declined: true})
		equal(e, <-call, ordinary)
	})
}

func TestWaitersTakeHalfOfTheCapacity(t *testing.T) {
	simulate(t, func(e *endpoint) {
		waits := e.allow
		waits.WaitFor = &tenurepb.CallWait{TimeoutMs: 1000}
		equal(e, waits.Multiplexer.CanWait(), false)
		e.makeBusy()
		for range capacity / 2 {
			equal(e, waits.Multiplexer.CanWait(), true)
			e.hold(time.Hour, waits)
		}
		equal(e, waits.Multiplexer.CanWait(), false)
		equal(e, e.get(waits), ordinary)
		// Their wait is no stall.
		advance(1500 * time.Millisecond)
		for range capacity / 2 {
			equal(e, e.get(), multiplexed)
			<-e.hold(time.Millisecond)
		}
		equal(e, e.get(), ordinary)
	})
}

func TestEachCallGetsItsOwnResult(t *testing.T) {
	simulate(t, func(e *endpoint) {
		s := e.makeBusy()
		var header metadata.MD
		var finished error
		large, refused := e.hold(time.Hour, grpc.Header(&header)), e.hold(time.Second, grpc.OnFinish(func(err error) { finished = err }))
		equal(e, s.lastCall.Load().TimeoutMs, 1001)
		response, _ := proto.Marshal(&pb.RangeResponse{Count: 7})
		s.answer(&tenurepb.CallResult{Id: 1, Response: response[:1], More: true}, &tenurepb.CallResult{Id: 2, Code: 5, Message: "gone"})
		equal(e, <-refused, failed(codes.NotFound))
		equal(e, status.Convert(finished).Message(), "gone")
		s.answer(&tenurepb.CallResult{Id: 1, Response: response[1:], Metadata: []*tenurepb.CallMetadata{{Name: []byte("a"), Value: []byte("b")}}})
		equal(e, (<-large).count, 7)
		equal(e, header["a"][0], "b")
		equal(e, e.send(metadata.AppendToOutgoingContext(e.Context(), "tenure-write-id", "id"), &pb.RangeRequest{}), multiplexed)
		equal(e, string(s.lastCall.Load().Metadata[0].Value), "id")
	})
}

func TestABusyEndpointKeepsItsStream(t *testing.T) {
	simulate(t, func(e *endpoint) {
		e.makeBusy()
		for range 250 {
			equal(e, e.send(e.Context(), &pb.RangeRequest{Key: make([]byte, 4000)}), multiplexed)
			advance(100 * time.Millisecond)
		}
		equal(e, len(e.opened()), 1)
	})
}

func TestACallNoticesAnExpiredStreamBeforeTheTimerDoes(t *testing.T) {
	simulate(t, func(e *endpoint) {
		e.makeBusy()
		advance(checkInterval / 2)
		equal(e, e.get(), multiplexed)
		advance(idleMax)
		equal(e, e.get(), ordinary)
	})
}

func TestAStalledStreamOnlyFinishesItsCalls(t *testing.T) {
	simulate(t, func(e *endpoint) {
		s := e.makeBusy()
		slow, abandoned := e.hold(time.Hour), e.hold(2*time.Minute)
		advance(900 * time.Millisecond)
		equal(e, e.get(), multiplexed)
		advance(100 * time.Millisecond)
		equal(e, e.get(), ordinary)
		advance(time.Minute)
		s.answer(&tenurepb.CallResult{Id: 1})
		equal(e, <-slow, multiplexed)
		equal(e, <-abandoned, failed(codes.DeadlineExceeded))
		advance(checkInterval)
		equal(e, s.Context().Err(), context.Canceled)
	})
}

func TestAbandonedCallsAreCancelledAndShowAStall(t *testing.T) {
	for _, confirms := range []bool{false, true} {
		simulate(t, func(e *endpoint) {
			s := e.makeBusy()
			equal(e, <-e.hold(time.Millisecond), failed(codes.DeadlineExceeded))
			if confirms {
				s.answer(&tenurepb.CallResult{Id: 1, Code: uint32(codes.Canceled)})
			}
			advance(time.Second)
			equal(e, s.cancelCount.Load(), 1)
			equal(e, e.get(), ordinary)
		})
	}
}

func TestOnlySomeErrorsRetireAStream(t *testing.T) {
	for code, next := range map[codes.Code]outcome{codes.Unavailable: ordinary, codes.Unauthenticated: ordinary, codes.NotFound: multiplexed} {
		simulate(t, func(e *endpoint) {
			s, call := e.makeBusy(), e.hold(time.Hour)
			s.answer(&tenurepb.CallResult{Id: 1, Code: uint32(code)})
			equal(e, <-call, failed(code))
			equal(e, e.get(), next)
		})
	}
}

func TestTheStatusOfAStreamIsNeverThatOfACall(t *testing.T) {
	for code := range codes.Unauthenticated + 1 {
		simulate(t, func(e *endpoint) {
			s, call := e.makeBusy(), e.hold(time.Hour)
			s.ends <- status.Error(code, "")
			equal(e, <-call, failed(codes.Unavailable))
			advance(9 * time.Second)
			equal(e, e.makeBusy(), s)
			advance(time.Second)
			equal(e, e.makeBusy() != s, true)
		})
	}
}

func TestAClosingServerDeclinesOnlyLaterCalls(t *testing.T) {
	simulate(t, func(e *endpoint) {
		s, started, later := e.makeBusy(), e.hold(time.Hour), e.hold(time.Hour)
		s.Send(&tenurepb.MultiplexResponse{Closing: &tenurepb.MultiplexClosing{LastId: 1}})
		equal(e, <-later, ordinary)
		equal(e, e.get(), ordinary)
		s.answer(&tenurepb.CallResult{Id: 1})
		equal(e, <-started, multiplexed)
	})
}

func TestFlowControlBlocksNoCaller(t *testing.T) {
	simulate(t, func(e *endpoint) {
		e.makeBusy().stopsReading.Store(true)
		for range capacity - 2 {
			call := e.start(time.Millisecond, &pb.RangeRequest{Key: make([]byte, 10_000), Limit: 1})
			equal(e, (<-call).code, codes.DeadlineExceeded)
		}
		// The call is still unsent when the stream retires.
		equal(e, e.get(), ordinary)
	})
}

func TestConcurrentCallsShareMessages(t *testing.T) {
	simulate(t, func(e *endpoint) {
		server, s := e.makeBusy(), e.allow.Multiplexer.streamOn(e.conn)
		options := []grpc.CallOption{e.allow, grpc.MaxCallRecvMsgSize(1<<31 - 1)}
		for range 20 {
			s.add(newCall(e.Context(), "/etcdserverpb.KV/Range", &pb.RangeRequest{Key: make([]byte, 1000)}, options))
		}
		equal(e, e.get(), multiplexed)
		// The first message is the probe.
		equal(e, server.messageCount.Load(), 3)
	})
}
