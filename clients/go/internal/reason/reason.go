// Package reason keeps the trailer with which a server names the cause of one of Tenure's own errors. gRPC's errors have no trailers.
package reason

import (
	"errors"
	"strings"

	"google.golang.org/grpc/status"
)

// Trailer is the name of the trailer.
const Trailer = "tenure-reason"

// The reasons that the library acts on.
const (
	LocksWait       = "LOCKS_WAIT"
	WriteIDOutdated = "WRITE_ID_OUTDATED"
)

type namedError struct {
	error
	name string
}

func (e namedError) Unwrap() error              { return e.error }
func (e namedError) GRPCStatus() *status.Status { return status.Convert(e.error) }

// Attach adds the values of the trailer to the error of a call.
func Attach(err error, values []string) error {
	if err == nil || len(values) == 0 {
		return err
	}
	return namedError{err, values[0]}
}

// Of returns the reason of an error, or "".
func Of(err error) string {
	if named, ok := errors.AsType[namedError](err); ok {
		return named.name
	}
	// During a rolling upgrade, members of a24bf995 send only the message.
	switch message := status.Convert(err).Message(); {
	case strings.HasPrefix(message, "tenure: no new locks for another "):
		return LocksWait
	case message == "tenure: the write ID is out of date":
		return WriteIDOutdated
	}
	return ""
}
