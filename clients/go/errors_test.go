// Refusals that no current server sends.

package tenure

import (
	"errors"
	"testing"

	"google.golang.org/grpc/codes"

	"github.com/tenure/tenure/clients/go/tenurepb"
)

func TestTheMessageOfARefusalCountsOnlyWithoutAReason(t *testing.T) {
	for _, test := range []struct {
		reason, message string
		isLocked        bool
	}{
		{"RESOURCE_HELD", "other words", true},
		{"A_LATER_REASON", "resource r is closed", false},
		{"", "resource r is held", true},
		{"", "parent lease 1 is 64 levels below its root", false},
	} {
		refusal := &tenurepb.Refusal{Code: uint32(codes.FailedPrecondition), Reason: test.reason, Message: test.message}
		if err := refused(Spec{Resource: "r"}, refusal); errors.Is(err, ErrLocked) != test.isLocked {
			t.Errorf("%v became %v", refusal, err)
		}
	}
}
