package reason

import (
	"fmt"
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

func TestTheTrailerCountsBeforeTheMessage(t *testing.T) {
	plain := status.Error(codes.FailedPrecondition, "tenure: the write ID is out of date")
	named := Attach(plain, []string{LocksWait})
	for err, want := range map[error]string{plain: WriteIDOutdated, named: LocksWait, fmt.Errorf("wrapped: %w", named): LocksWait, nil: ""} {
		if got := Of(err); got != want {
			t.Errorf("the reason of %v is %q, not %q", err, got, want)
		}
	}
	if got := status.Convert(named); got.Code() != codes.FailedPrecondition || got.Message() != status.Convert(plain).Message() {
		t.Errorf("the status has changed: %v", got)
	}
}
