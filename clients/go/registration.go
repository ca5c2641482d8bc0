// A registered instance of a service, as its program sees it. registrar.go keeps its key up to date.

package tenure

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"os"
	"sync"
	"time"

	"github.com/tenure/tenure/clients/go/internal/items"
)

// ErrDeregistered means that an operator or [Registration.Close] has removed an instance. It is not registered again.
var ErrDeregistered = errors.New("tenure: the instance was deregistered")

var errNotListedYet = errors.New("tenure: the instance is not listed yet")

// Service describes an instance to register. Name and Address are required.
type Service struct {
	// Name and ID have at most 120 bytes, and no slash. The default ID is HOST-PORT, so a restarted program replaces its old instance.
	Name, ID string
	// Address is the host name or IP address at which clients reach the instance.
	Address string
	Port    int
	Tags    []string
	Meta    map[string]string
	// ReportWithin makes the instance critical until the first [Registration.Report], and whenever there is none for this long.
	// With 0, the instance starts healthy, and reports do not expire.
	ReportWithin time.Duration
	// TTL is how long the instance counts as healthy after a crash. The default is 10 s.
	TTL time.Duration
	// Grace is how long it is listed as late after that. The default is 30 s.
	Grace time.Duration
	// HolderOnly and Reserved protect its lease, as in [Spec].
	HolderOnly, Reserved bool
}

// Registration keeps an instance listed. It registers the instance again if its key is deleted or its lease ends.
//
// If several processes register the same ID, only one is listed: a healthy one before a critical one, and then the newer one.
type Registration struct {
	service Service
	cancel  context.CancelFunc
	// reported wakes the registrar. stopped is closed when it has ended.
	reported, stopped chan struct{}
	registrar         *registrar

	mu sync.Mutex
	// wanted is replaced with each report that changes something. listed is the last value that was written.
	wanted, listed *record
	reportedAt     time.Duration
	silence        *time.Timer
	problem        error
	updated        chan struct{}
}

// Register registers an instance in the background, even if the cluster is unreachable now. An error means that the service is invalid.
// The user must be allowed to read and write the prefix /services/NAME/.
func (c *Client) Register(service Service) (*Registration, error) {
	if service.ID == "" {
		if service.ID, _ = os.Hostname(); service.Port != 0 {
			service.ID += fmt.Sprintf("-%d", service.Port)
		}
	}
	spec := Spec{TTL: cmp.Or(service.TTL, 10*time.Second), Grace: cmp.Or(service.Grace, 30*time.Second), Reserved: service.Reserved}
	spec.Holder, spec.HolderOnly = service.Name+"/"+service.ID, service.HolderOnly
	_, specErr := spec.request()
	if err := cmp.Or(service.check(), specErr, context.Cause(c.ctx)); err != nil {
		return nil, err
	}

	r := &Registration{service: service, problem: errNotListedYet}
	r.reported, r.stopped, r.updated = make(chan struct{}, 1), make(chan struct{}), make(chan struct{})
	value := record{Address: service.Address, Port: uint16(service.Port)}
	// Readers refuse null for tags and metadata.
	value.Tags, value.Meta = append([]string{}, service.Tags...), map[string]string{}
	maps.Copy(value.Meta, service.Meta)
	if r.wanted = new(value.withHealth(Passing, "")); service.ReportWithin > 0 {
		r.wanted = new(value.withHealth(Critical, "no report yet"))
	}
	r.registrar = &registrar{client: c, owner: r, key: instancesPrefix + spec.Holder, spec: spec}
	var ctx context.Context
	ctx, r.cancel = context.WithCancel(c.releases.ctx)
	c.releases.add(r)
	go func() {
		defer close(r.stopped)
		r.registrar.run(ctx)
		r.tell(nil, cmp.Or(context.Cause(c.releases.ctx), ErrDeregistered))
	}()
	return r, nil
}

func (s Service) check() error {
	switch {
	case s.Address == "":
		return invalid("set the address at which clients reach the instance")
	case s.Port < 0 || s.Port > math.MaxUint16:
		return invalid("the port must be from 0 to %d, not %d", math.MaxUint16, s.Port)
	case items.Loss([]any{s.Address, s.Tags, s.Meta}) != "":
		return invalid("the address, the tags and the metadata must be valid UTF-8")
	case s.ReportWithin < 0:
		return invalid("the time for reports must not be negative, but is %v", s.ReportWithin)
	}
	return cmp.Or(checkServiceName(s.Name), checkInstanceID(s.ID))
}

// ID returns the ID of the instance.
func (r *Registration) ID() string { return r.service.ID }

// Report sets the health, and a text for people, which is cut off after 4096 bytes. It does not wait for the cluster. Before a shutdown,
// report [Critical], so that clients leave while the program finishes its requests. An unknown health counts as critical.
func (r *Registration) Report(health Health, output string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.want(health, output)
	r.reportedAt = now()
	if within := r.service.ReportWithin; r.silence != nil {
		r.silence.Reset(within)
	} else if within > 0 {
		r.silence = time.AfterFunc(within, r.missReport)
	}
}

func (r *Registration) missReport() {
	r.mu.Lock()
	defer r.mu.Unlock()
	// A report may have come while this call waited for the mutex.
	if left := r.reportedAt + r.service.ReportWithin - now(); left > 0 {
		r.silence.Reset(left)
	} else {
		r.want(Critical, fmt.Sprintf("no report for %v", r.service.ReportWithin))
	}
}

// want needs the mutex.
func (r *Registration) want(health Health, output string) {
	if value := r.wanted.withHealth(health, output); value.Health != r.wanted.Health || value.Output != r.wanted.Output {
		r.wanted = &value
		signal(r.reported)
	}
}

func (r *Registration) wantedValue() *record {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.wanted
}

// tell notes which value is listed, or why there is a problem. It returns whether this has changed the problem.
func (r *Registration) tell(listed *record, problem error) (isNews bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	isNews = (problem == nil) != (r.problem == nil) || r.problem == errNotListedYet
	r.listed, r.problem = listed, problem
	announce(&r.updated)
	return isNews
}

// Err returns nil if the instance was listed at the last check, and otherwise the reason. Only [ErrDeregistered] and [ErrClosed] are final.
func (r *Registration) Err() error {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.problem
}

// Wait waits until the instance is listed with its last report. It also returns errors that need a person, such as [ErrPermission].
func (r *Registration) Wait(ctx context.Context) error {
	for {
		r.mu.Lock()
		isListed, problem, updated := r.listed == r.wanted, r.problem, r.updated
		r.mu.Unlock()
		if isListed {
			return nil
		}
		for _, lasting := range []error{ErrDeregistered, ErrClosed, ErrPermission, ErrInvalid, ErrUnsupported} {
			if errors.Is(problem, lasting) {
				return problem
			}
		}
		select {
		case <-updated:
		case <-ctx.Done():
			return errors.Join(context.Cause(ctx), problem)
		}
	}
}

// Close removes the instance from the list. If the cluster does not answer, that continues in the background.
func (r *Registration) Close() error {
	r.cancel()
	<-r.stopped
	r.registrar.client.releases.remove(r)
	if lease := r.registrar.lease; lease != nil {
		return lease.Revoke(context.Background(), reasonDeregistered)
	}
	return nil
}

func (r *Registration) releaseAtClose() { _ = r.Close() }
