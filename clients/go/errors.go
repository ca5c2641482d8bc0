// The errors of this package, and how errors of gRPC become them. No other file reads the message of an error.

package tenure

import (
	"errors"
	"fmt"
	"strings"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/tenure/tenure/clients/go/internal/reason"
)

// Test for these errors with [errors.Is].
var (
	// ErrInvalid means that an argument is wrong. Repeating the call does not help.
	ErrInvalid = errors.New("tenure: invalid argument")
	// ErrUnavailable means that no member answered in time.
	ErrUnavailable = errors.New("tenure: the cluster did not answer; check the endpoints, the TLS settings, and that a majority runs")
	// ErrUnknownOutcome means that a write got no answer. It comes with [ErrUnavailable] or the error of a context.
	ErrUnknownOutcome = errors.New("tenure: the write may have been applied; read before you repeat it")
	// ErrPermission means that the login failed, or that the user lacks a permission.
	ErrPermission = errors.New("tenure: not permitted; check the user, its password, and the permissions of its roles")
	// ErrStoreFull means that the cluster refuses writes that need space.
	ErrStoreFull = errors.New("tenure: the store is full; delete keys and compact, or raise --quota-backend-bytes")
	// ErrUnsupported means that the server does not have a call. etcd has none of tenure.v1.
	ErrUnsupported = errors.New("tenure: the server does not have this call; connect to a current version of Tenure")
	// ErrLocked means that someone else holds a lock or a resource.
	ErrLocked = errors.New("tenure: someone else holds it; wait longer, or try again later")
	// ErrNoLeader means that an election has no candidates.
	ErrNoLeader = errors.New("tenure: the election has no leader")
	// ErrNoCandidate means that no waiter has the value of the chosen successor.
	ErrNoCandidate = errors.New("tenure: no candidate with this value is waiting")
	// ErrNoPool means that a pool does not exist.
	ErrNoPool = errors.New("tenure: the pool does not exist; to create it, give its number of slots")
	// ErrSlotMoves is why [Client.Work] stops the work on a slot that must pass on. The slot is held until the work returns.
	ErrSlotMoves = errors.New("tenure: the slot must pass on; finish the work")
	// ErrClosed means that the [Client] was closed.
	ErrClosed = errors.New("tenure: the client is closed")
	// ErrAtRisk is why [Client.Lead] and [Client.Work] stop their functions when renewals fail.
	ErrAtRisk = errors.New("tenure: the lease is at risk, because renewals fail; stop the work")
	// ErrLost matches every [LostError].
	ErrLost = errors.New("tenure: no longer held")
)

// Loss is how a holder found out that it no longer holds a lease or a lock.
type Loss int

const (
	// DeadlinePassed means that no renewal was answered in time, or that the lifetime is over. The lease may still exist.
	DeadlinePassed Loss = iota + 1
	// LeaseEnded means that the cluster no longer has the lease. [Lease.End] says why.
	LeaseEnded
	// ClaimDeleted means that the key of the lock is gone: the lock was broken, or its lease has ended.
	ClaimDeleted
	// ParentLost means that the parent of the lease was lost or revoked.
	ParentLost
	// Released means that this program has unlocked the lock, revoked the lease, or closed the client.
	Released
)

func (l Loss) String() string {
	switch l {
	case DeadlinePassed:
		return "it was not renewed in time"
	case LeaseEnded:
		return "it expired or was revoked"
	case ClaimDeleted:
		return "the lock was broken, or its lease has ended"
	case ParentLost:
		return "its parent was lost"
	case Released:
		return "this program has released it"
	}
	return fmt.Sprintf("Loss(%d)", int(l))
}

// LostError says why a lease or a lock is no longer held. This is final. It is the [context.Cause] of their contexts.
type LostError struct {
	Lease LeaseID
	// Lock is the name of the lock or resource, if only that was lost.
	Lock string
	Loss Loss
	// Detail is the error of the last renewal, or the loss of the parent. It may be nil.
	Detail error
}

func (e *LostError) Error() string {
	what, advice := fmt.Sprintf("lease %x", e.Lease), "open a new session or lease"
	if e.Lock != "" {
		what, advice = fmt.Sprintf("lock %q", e.Lock), "take it again"
	}
	why := e.Loss.String()
	if e.Detail != nil {
		why += fmt.Sprintf(" (%v)", e.Detail)
	}
	return fmt.Sprintf("tenure: %s is no longer held: %s; stop the work, and %s", what, why, advice)
}

func (e *LostError) Is(target error) bool { return target == ErrLost }
func (e *LostError) Unwrap() error        { return e.Detail }

// LockedError says that someone else holds a lock or a resource. It matches [ErrLocked].
type LockedError struct {
	Name string
	// Holder is known only for a refused [Spec.Resource], and only if the user may see it.
	Holder string
	// Err is the error of the context, if that ended the wait.
	Err error
	// lockWait is the server's message if the cluster was just restored. Each lock then counts as held.
	lockWait string
}

func (e *LockedError) Error() string {
	if e.lockWait != "" {
		return e.lockWait + "; wait longer, or try again later"
	}
	holder := "someone else"
	if e.Holder != "" {
		holder = fmt.Sprintf("%q", e.Holder)
	}
	return fmt.Sprintf("tenure: %s holds %q; wait longer, or try again later", holder, e.Name)
}

func (e *LockedError) Is(target error) bool { return target == ErrLocked }
func (e *LockedError) Unwrap() error        { return e.Err }

// PermitsError says that a semaphore has another number of permits than the caller expects. It matches [ErrInvalid].
type PermitsError struct {
	Name string
	// Permits is the stored number. It is 0 if the key of this name has another value.
	Permits int
	Asked   int
}

func (e *PermitsError) Error() string {
	if e.Permits < 1 {
		return fmt.Sprintf("tenure: the key %q has other data; choose another name for the semaphore", e.Name)
	}
	return fmt.Sprintf("tenure: the semaphore %q has %d permits, not %d; use the same number, or resize it", e.Name, e.Permits, e.Asked)
}

func (e *PermitsError) Is(target error) bool { return target == ErrInvalid }

func invalid(format string, args ...any) error {
	return fmt.Errorf("%w: %s", ErrInvalid, fmt.Sprintf(format, args...))
}

// code also knows the errors that clientv3 has converted.
func code(err error) codes.Code {
	if converted, ok := errors.AsType[rpctypes.EtcdError](err); ok {
		return converted.Code()
	}
	return status.Code(err)
}

// is compares with one of etcd's errors. Their messages are fixed, and Tenure sends the same ones.
func is(err, etcdError error) bool { return errors.Is(rpctypes.Error(err), etcdError) }

func isLeaseNotFound(err error) bool { return is(err, rpctypes.ErrLeaseNotFound) }

// needsLogin says whether the server has refused the token, or misses one.
func needsLogin(err error) bool {
	return is(err, rpctypes.ErrInvalidAuthToken) || is(err, rpctypes.ErrAuthOldRevision) || is(err, rpctypes.ErrUserEmpty)
}

// isDenied says whether the user lacks a permission. A failed login is also an ErrPermission, but says nothing about that.
func isDenied(err error) bool { return code(err) == codes.PermissionDenied }

// isDeclined says whether the member has not executed the request, because it is overloaded or a learner.
func isDeclined(err error) bool {
	return is(err, rpctypes.ErrTooManyRequests) || strings.HasPrefix(status.Convert(err).Message(), "etcdserver: too many requests: ") ||
		status.Convert(err).Message() == rpctypes.ErrorDesc(rpctypes.ErrGRPCNotSupportedForLearner)
}

// isTurnedAway says whether a member that cannot keep up has refused the request. It counts as never sent.
func isTurnedAway(err error) bool {
	return code(err) == codes.Unavailable && status.Convert(err).Message() == "there is no connection available"
}

// lockedIfRestored returns a LockedError if the cluster has refused a lock because it was just restored, and otherwise err.
func lockedIfRestored(name string, err error) error {
	if reason.Of(err) != reason.LocksWait {
		return err
	}
	return &LockedError{Name: name, lockWait: status.Convert(err).Message()}
}

// poolError returns ErrNoPool if the cluster lacks the pool, and otherwise err.
func poolError(pool string, err error) error {
	if code(err) == codes.NotFound {
		return fmt.Errorf("%w (pool %q)", ErrNoPool, pool)
	}
	return err
}

// isProxyFailure says whether a proxy has responded with an HTTP status of 5xx. Except for 502 to 504, gRPC gives them the code Unknown.
func isProxyFailure(err error) bool {
	s, isStatus := status.FromError(err)
	return isStatus && s.Code() == codes.Unknown && strings.Contains(s.Message(), "unexpected HTTP status code received from server: 5")
}

// isOutOfDate says whether an attempt did nothing, because the cluster cannot tell whether it has seen the write's ID.
func isOutOfDate(err error) bool { return reason.Of(err) == reason.WriteIDOutdated }

// isFinalRefusal says whether a typed error holds for all attempts of a write with an ID. A refused login or permission gets no
// receipt, so it says nothing about the other attempts. Nor does an invalid request: each member has its own limits.
func isFinalRefusal(err error) bool {
	return isLeaseNotFound(err) || errors.Is(err, ErrStoreFull)
}

// isLockWait says whether a write was refused because locks wait after a restore. This refusal gets no receipt either.
func isLockWait(err error) bool {
	locked, isLocked := errors.AsType[*LockedError](err)
	return isLocked && locked.lockWait != ""
}

// cancellation restores the error for which the server has cancelled a watch.
func cancellation(message string) error {
	for _, err := range []error{
		rpctypes.ErrGRPCPermissionDenied, rpctypes.ErrGRPCUserEmpty, rpctypes.ErrGRPCInvalidAuthToken, rpctypes.ErrGRPCAuthOldRevision,
		rpctypes.ErrGRPCRequestTooManyRequests,
	} {
		if strings.Contains(message, rpctypes.ErrorDesc(err)) {
			return err
		}
	}
	return status.Error(codes.Unavailable, "the watch was cancelled: "+message)
}

// typed adds the matching error of this package to an error of the server.
func typed(err error) error {
	var kind error
	switch c := code(err); {
	case err == nil, errors.Is(err, ErrPermission):
		return err
	case c == codes.PermissionDenied, c == codes.Unauthenticated, is(err, rpctypes.ErrAuthFailed), is(err, rpctypes.ErrUserEmpty):
		kind = ErrPermission
	case c == codes.ResourceExhausted && strings.Contains(err.Error(), "space exceeded"):
		kind = ErrStoreFull
	case c == codes.ResourceExhausted && strings.Contains(err.Error(), "larger than max"):
		kind = ErrInvalid
	case c == codes.InvalidArgument, c == codes.OutOfRange && !is(err, rpctypes.ErrCompacted):
		kind = ErrInvalid
	case c == codes.Unimplemented:
		kind = ErrUnsupported
	default:
		return err
	}
	return fmt.Errorf("%w: %w", kind, rpctypes.Error(err))
}
