// Web sessions, their tokens, and the format of their values.

package tenure

import (
	"crypto/rand"
	"crypto/sha256"
	"encoding/base64"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"math"
	"time"
	"unicode/utf8"

	"go.etcd.io/etcd/api/v3/mvccpb"

	"github.com/tenure/tenure/clients/go/internal/items"
)

const (
	webIdleDefault  = 30 * time.Minute
	webTimeMin      = time.Second
	webBytesMax     = 64 << 10
	webUserBytesMax = 256
)

// WebToken is the secret of a web session, which the browser has. The cluster has only its hash. Printing or logging it shows only the ID.
type WebToken struct {
	// The pointer keeps the secret out of prints of structs that have a token in a private field.
	secret *string
}

func newWebToken() WebToken {
	var bits [16]byte
	rand.Read(bits[:])
	return WebToken{new(base64.RawURLEncoding.EncodeToString(bits[:]))}
}

// ParseWebToken reads the value of a cookie. It does not ask the cluster.
func ParseWebToken(secret string) (WebToken, error) {
	bits, err := base64.RawURLEncoding.Strict().DecodeString(secret)
	if err != nil || len(bits) != 16 || len(secret) != 22 {
		return WebToken{}, invalid("a token has 22 letters, digits, - or _")
	}
	return WebToken{&secret}, nil
}

// Secret returns the value for a cookie.
func (t WebToken) Secret() string {
	if t.secret == nil {
		return ""
	}
	return *t.secret
}

// ID returns the ID of the token's session, whether that exists or not.
func (t WebToken) ID() WebSessionID {
	hash := sha256.Sum256([]byte(t.Secret()))
	return WebSessionID(hash[:16])
}

// String does not contain the secret.
func (t WebToken) String() string { return "token of session " + t.ID().String() }

// WebSessionID identifies a web session. It is not secret.
type WebSessionID [16]byte

// ParseWebSessionID reads the result of [WebSessionID.String].
func ParseWebSessionID(text string) (WebSessionID, error) {
	bits, err := hex.DecodeString(text)
	if err != nil || len(bits) != 16 {
		return WebSessionID{}, invalid("the ID of a web session has 32 hex digits")
	}
	return WebSessionID(bits), nil
}

// String returns 32 hex digits, as "tenure session" shows them.
func (id WebSessionID) String() string { return hex.EncodeToString(id[:]) }

// WebContent is what a web session stores. As JSON, it has at most 64 KiB.
type WebContent struct {
	// User has at most 256 bytes. It is empty for visitors who have not signed in.
	User string
	// Idle ends the session if it is not touched for this long. The default is 30 minutes, and the minimum is 1 s.
	Idle time.Duration
	// Data takes all that json.Marshal accepts. It comes back as json.Unmarshal returns it, with json.Number for numbers. The store
	// refuses data of which JSON would drop or change a part, such as an unexported field.
	Data map[string]any
}

// Merge changes the data by a JSON merge patch (RFC 7396): nil removes an entry, a map[string]any is merged, and other values replace.
func (c *WebContent) Merge(patch map[string]any) { c.Data = mergePatch(c.Data, patch) }

func mergePatch(data, patch map[string]any) map[string]any {
	if data == nil {
		data = map[string]any{}
	}
	for name, value := range patch {
		switch value := value.(type) {
		case nil:
			delete(data, name)
		case map[string]any:
			inner, _ := data[name].(map[string]any)
			data[name] = mergePatch(inner, value)
		default:
			data[name] = value
		}
	}
	return data
}

// Decode decodes an entry of the data into target, as json.Unmarshal does. If the entry does not exist, target keeps its value.
func (c *WebContent) Decode(name string, target any) (found bool, err error) {
	value, found := c.Data[name]
	if !found {
		return false, nil
	}
	text, err := items.Encode(value)
	if err == nil {
		err = items.Unmarshal(text, target)
	}
	if err != nil {
		return true, fmt.Errorf("%w: the entry %q does not fit into %T: %w", ErrInvalid, name, target, err)
	}
	return true, nil
}

// WebSession is a web session as it was read. To change it, call [WebSessions.Change].
type WebSession struct {
	ID WebSessionID
	WebContent

	keys     webKeys
	lease    LeaseID
	revision int64
	// notes belong to the store for Rust's tower-sessions, and are kept as they are.
	notes any
}

// webDocument is the value of a session's key.
type webDocument struct {
	User   string         `json:"user"`
	IdleMs int64          `json:"idle_ms"`
	Data   map[string]any `json:"data"`
	Notes  any            `json:"tower,omitempty"`
}

// normalize checks the content, and replaces it with what a read would return.
func (s *WebSession) normalize() error {
	if s.Idle == 0 {
		s.Idle = webIdleDefault
	}
	if s.Data == nil {
		s.Data = map[string]any{}
	}
	if s.Idle < webTimeMin {
		return invalid("the idle timeout must be at least %v, not %v", webTimeMin, s.Idle)
	} else if len(s.User) > webUserBytesMax || !utf8.ValidString(s.User) {
		return invalid("the user must be UTF-8 of at most %d bytes", webUserBytesMax)
	}
	text, err := items.Encode(webDocument{User: s.User, IdleMs: s.Idle.Milliseconds(), Data: s.Data})
	if len(text) > webBytesMax {
		return invalid("the session has %d bytes, and the limit is %d", len(text), webBytesMax)
	}
	var document items.Items
	if err == nil {
		document, err = items.Decode(text)
	}
	if err != nil {
		return invalid("the data of the session cannot be stored: %v", err)
	} else if loss := items.Loss(s.Data); loss != "" {
		return invalid("a web session is stored as JSON, which does not keep %s", loss)
	}
	s.Idle, s.Data = s.Idle.Truncate(time.Millisecond), document["data"].(items.Items)
	return nil
}

// clone needs a session that was read or normalized.
func (s *WebSession) clone() *WebSession {
	clone := *s
	clone.Data = items.Clone(s.Data)
	return &clone
}

// entries returns the keys of a session with their values. The session must have been read or normalized.
func (s *WebSession) entries() map[string]string {
	text, _ := items.Encode(webDocument{s.User, s.Idle.Milliseconds(), s.Data, s.notes})
	entries := map[string]string{s.keys.session(s.ID): string(text)}
	if s.User != "" {
		entries[s.keys.index(s.User)+s.ID.String()] = ""
	}
	return entries
}

func parseWebSession(keys webKeys, id WebSessionID, kv *mvccpb.KeyValue) (*WebSession, error) {
	document, err := items.Decode(kv.Value)
	user, hasUser := document["user"].(string)
	data, hasData := document["data"].(items.Items)
	idle, _ := document["idle_ms"].(json.Number)
	idleMs, idleErr := idle.Int64()
	if err != nil || !hasUser || !hasData || idleErr != nil || idleMs < 0 || kv.Lease == 0 {
		return nil, fmt.Errorf("%w: the key %s needs a lease, and a JSON object with user, idle_ms and data", ErrDamaged, kv.Key)
	}
	content := WebContent{user, millis(uint64(min(idleMs, math.MaxInt64/int64(time.Millisecond)))), data}
	return &WebSession{id, content, keys, LeaseID(kv.Lease), kv.ModRevision, document["tower"]}, nil
}
