// Tests how the client classifies errors that the real servers of the other tests never send.

package tenure

import (
	"errors"
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/tenure/tenure/clients/go/tenurepb"
)

func TestTheReasonOfARefusalCountsAndNotItsMessage(t *testing.T) {
	for _, test := range []struct {
		reason, message string
		isLocked        bool
	}{
		{"RESOURCE_HELD", "other words", true},
		{"A_LATER_REASON", "resource r is closed", false},
	} {
		refusal := &tenurepb.Refusal{Code: uint32(codes.FailedPrecondition), Reason: test.reason, Message: test.message}
		if err := refused(Spec{Resource: "r"}, refusal); errors.Is(err, ErrLocked) != test.isLocked {
			t.Errorf("%v became %v", refusal, err)
		}
	}
}

func TestALackOfMemoryIsNeitherRepeatedNorAFullStore(t *testing.T) {
	err := status.Error(codes.ResourceExhausted, "tenure: not enough memory for the response")
	if new(Client).isTransient(err) || errors.Is(typed(err), ErrStoreFull) {
		t.Errorf("%v is transient, or a full store", typed(err))
	}
}
