// The calls that generate.sh keeps out of LeasesClient.

package tenurepb

import (
	"context"

	"google.golang.org/grpc"
)

// FullLeasesClient has all calls of the service Leases. [LeasesClient] never gains methods, so that its mocks keep compiling. This
// interface does, so a mock must embed it.
type FullLeasesClient interface {
	LeasesClient
	// GrantHolderOnly is the same as Grant. Use it if any lease is holder-only or belongs to a cache. Older servers refuse it.
	GrantHolderOnly(ctx context.Context, in *GrantRequest, opts ...grpc.CallOption) (*GrantResponse, error)
	// Break takes a claim from its lease, which remembers the reason. Older servers refuse it.
	Break(ctx context.Context, in *BreakRequest, opts ...grpc.CallOption) (*BreakResponse, error)
	isFull()
}

// NewFullLeasesClient is like [NewLeasesClient].
func NewFullLeasesClient(cc grpc.ClientConnInterface) FullLeasesClient { return &leasesClient{cc} }

func (*leasesClient) isFull() {}
