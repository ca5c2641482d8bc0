// The instances of services, and the format of their keys.

package tenure

import (
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/tenure/tenure/clients/go/internal/items"
)

const (
	instancesPrefix   = "/services/"
	maintenancePrefix = "/maintenance/"
	// serviceNameBytesMax lets the name of a service and an ID fit into the holder of a lease.
	serviceNameBytesMax = 120
	outputBytesMax      = 4096
	// warningMark begins the output of a healthy instance with a warning.
	warningMark = "[warning]"
)

// Health is what an instance says about itself.
type Health string

const (
	// Passing means that the instance can take requests.
	Passing Health = "passing"
	// Warning means that the instance has a problem, but can take requests.
	Warning Health = "warning"
	// Critical means that the instance cannot take requests.
	Critical Health = "critical"
)

// InstanceState is the state that "tenure service get" shows.
type InstanceState string

const (
	// InstanceHealthy is the only state in which an instance should get requests.
	InstanceHealthy InstanceState = "healthy"
	// InstanceCritical means that its health is [Critical], or that its value is invalid.
	InstanceCritical InstanceState = "critical"
	// InstanceLate means that its lease is not renewed. It is removed after the grace period.
	InstanceLate InstanceState = "late"
	// InstanceInMaintenance means that an operator has taken it out of service.
	InstanceInMaintenance InstanceState = "maintenance"
)

// Instance is a running copy of a service. Do not modify its tags or metadata.
type Instance struct {
	Service, ID string
	State       InstanceState
	// Address is a host name or an IP address. Port is 0 if the instance has none.
	Address string
	Port    int
	Tags    []string
	Meta    map[string]string
	// Health and Output are the last result of its checks or reports.
	Health Health
	Output string
	// Maintenance is the reason that the operator gave.
	Maintenance string
}

// Endpoint returns where clients connect, such as "10.0.0.7:8080".
func (i Instance) Endpoint() string {
	if i.Port == 0 {
		return i.Address
	}
	return net.JoinHostPort(strings.Trim(i.Address, "[]"), strconv.Itoa(i.Port))
}

// record is the value of an instance's key.
type record struct {
	Address string            `json:"address"`
	Port    uint16            `json:"port,omitempty"`
	Tags    []string          `json:"tags"`
	Meta    map[string]string `json:"meta"`
	Health  string            `json:"health"`
	Output  string            `json:"output"`
	// IsStandIn is set if the process that wrote the value gives way to a newer one.
	IsStandIn bool `json:"stand_in,omitempty"`
}

func (r record) isHealthy() bool { return r.Health == "healthy" }

func (r record) withHealth(health Health, output string) record {
	r.Health, output = "healthy", strings.TrimSpace(strings.ToValidUTF8(output, "\ufffd"))
	switch {
	case health == Warning:
		output = strings.TrimSpace(warningMark + " " + output)
	case health != Passing:
		r.Health = "critical"
	case strings.HasPrefix(output, warningMark):
		output = " " + output
	}
	if len(output) > outputBytesMax {
		output = strings.ToValidUTF8(output[:outputBytesMax-len("…")], "") + "…"
	}
	r.Output = output
	return r
}

// instance knows nothing about leases and maintenance.
func (r record) instance(service, id string) Instance {
	i := Instance{Service: service, ID: id, Address: r.Address, Port: int(r.Port), Tags: r.Tags, Meta: r.Meta}
	i.State, i.Health, i.Output = InstanceHealthy, Passing, r.Output
	if !r.isHealthy() {
		i.State, i.Health = InstanceCritical, Critical
	} else if rest, is := strings.CutPrefix(r.Output, warningMark); is {
		i.Health, i.Output = Warning, strings.TrimSpace(rest)
	} else if strings.HasPrefix(r.Output, " "+warningMark) {
		i.Output = r.Output[1:]
	}
	return i
}

// decodeRecord makes an invalid value critical, so that its author sees the mistake.
func decodeRecord(id string, value []byte) record {
	r, err := record{}, errors.New("it is not UTF-8")
	if utf8.Valid(value) {
		text := strings.TrimSpace(strings.TrimLeft(string(value), "\ufeff"))
		if !strings.HasPrefix(text, "{") {
			return recordOfText(id, strings.Trim(text, `"`))
		}
		r, err = recordOfJSON(text)
	}
	if err != nil {
		return record{}.withHealth(Critical, "invalid value: "+err.Error())
	}
	return r
}

// recordOfText knows that some programs put the endpoint into the key, and a word such as "up" into the value.
func recordOfText(id, text string) record {
	isWord := !strings.ContainsFunc(text, unicode.IsSpace)
	ofText, textHasPort := recordAt(text)
	ofID, idHasPort := recordAt(id)
	switch {
	case isWord && (textHasPort || !idHasPort):
		return ofText
	case idHasPort:
		return ofID.withHealth(Passing, text)
	}
	return record{}.withHealth(Passing, text)
}

// recordOfJSON reads each field by itself, because json.Unmarshal would ignore the case of names.
func recordOfJSON(text string) (record, error) {
	var fields map[string]json.RawMessage
	if err := json.Unmarshal([]byte(text), &fields); err != nil {
		return record{}, err
	}
	r := record{Health: "healthy", IsStandIn: string(fields["stand_in"]) == "true"}
	if fields["address"] == nil {
		return recordOfEtcd(fields)
	}
	names := []string{"address", "port", "tags", "meta", "health", "output"}
	for i, target := range []any{&r.Address, &r.Port, &r.Tags, &r.Meta, &r.Health, &r.Output} {
		if field := fields[names[i]]; string(field) == "null" && names[i] != "port" {
			return r, fmt.Errorf("%s must not be null", names[i])
		} else if err := json.Unmarshal(field, target); field != nil && err != nil {
			return r, fmt.Errorf("%s: %w", names[i], err)
		}
	}
	if !r.isHealthy() && r.Health != "critical" {
		return r, fmt.Errorf("health must be healthy or critical, not %q", r.Health)
	}
	return r, nil
}

// recordOfEtcd reads what the package naming of etcd's client writes.
func recordOfEtcd(fields map[string]json.RawMessage) (record, error) {
	field := fields["Addr"]
	if field == nil {
		field = fields["addr"]
	}
	var endpoint *string
	if json.Unmarshal(field, &endpoint) != nil || endpoint == nil {
		return record{}, errors.New("it has no address")
	}
	r, _ := recordAt(*endpoint)
	// The metadata can be any JSON, but only the fields of an object have names.
	metadata, _ := items.Decode(fields["Metadata"])
	r.Meta = make(map[string]string, len(metadata))
	for name, value := range metadata {
		text, isText := value.(string)
		if !isText {
			encoded, _ := items.Encode(value)
			text = string(encoded)
		}
		r.Meta[name] = text
	}
	return r, nil
}

func recordAt(endpoint string) (r record, hasPort bool) {
	if host, port, err := net.SplitHostPort(endpoint); err == nil && !strings.Contains(host, "/") {
		if number, err := strconv.ParseUint(port, 10, 16); err == nil {
			return record{Address: host, Port: uint16(number), Health: "healthy"}, true
		}
	}
	return record{Address: endpoint, Health: "healthy"}, false
}

// checkSegment checks a name that becomes one segment of a key.
func checkSegment(what, name string, bytesMax int) error {
	var why string
	switch {
	case name == "":
		why = "must not be empty"
	case strings.Contains(name, "/"):
		why = "must not contain a slash"
	case !utf8.ValidString(name) || strings.ContainsFunc(name, unicode.IsControl):
		why = "must be UTF-8 without control characters"
	case strings.TrimSpace(name) != name:
		why = "must not begin or end with a space"
	case len(name) > bytesMax:
		why = fmt.Sprintf("must not be longer than %d bytes", bytesMax)
	default:
		return nil
	}
	return invalid("the %s %s: %q", what, why, name)
}

func checkServiceName(name string) error {
	return checkSegment("name of a service", name, serviceNameBytesMax)
}

func checkInstanceID(id string) error {
	return checkSegment("ID of an instance", id, serviceNameBytesMax)
}
