// The session of one request.

package tenurehttp

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"sync"

	tenure "github.com/tenure/tenure/clients/go"
)

// ErrResponseBegun means that a call needs a new cookie, but the header of the response was already sent.
var ErrResponseBegun = errors.New("tenurehttp: the response has begun, so it cannot set a cookie; change the session before you write")

// tokensMax limits the reads for one request. Browsers send a cookie once for each domain and path that has set it.
const tokensMax = 4

// Session is the session of a request's visitor, who may not have a stored one yet. It is safe for concurrent use.
//
// If the session ends during the request, changes fail with [tenure.ErrNoWebSession], and it stays ended.
type Session struct {
	store    *tenure.WebSessions
	options  *Options
	response *response

	mu sync.Mutex
	// stored is nil if the visitor has no session.
	stored *tenure.WebSession
}

// load uses the first cookie that has a session. It leaves the cookie of an ended session alone. A concurrent request may just have
// replaced it.
func (s *Session) load(r *http.Request) error {
	var ids []tenure.WebSessionID
	for _, cookie := range r.CookiesNamed(s.options.CookieName) {
		if token, err := tenure.ParseWebToken(cookie.Value); err == nil && len(ids) < tokensMax {
			ids = append(ids, token.ID())
		}
	}
	for _, id := range ids {
		stored, err := s.store.Get(r.Context(), id)
		if errors.Is(err, tenure.ErrNoWebSession) {
			continue
		} else if errors.Is(err, tenure.ErrDamaged) {
			// Otherwise, the visitor could not even sign in again.
			s.options.Logger.WarnContext(r.Context(), "a damaged web session counts as missing", "error", err)
			continue
		} else if err != nil {
			return err
		}
		// The session is valid even if this fails, and the next request tries again.
		if err := s.store.Touch(r.Context(), stored); err != nil && r.Context().Err() == nil {
			s.options.Logger.WarnContext(r.Context(), "cannot renew a web session", "session", id.String(), "error", err)
		}
		s.stored = stored
		break
	}
	return nil
}

// ID returns the ID of the session, if the visitor has one.
func (s *Session) ID() (id tenure.WebSessionID, exists bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.stored == nil {
		return id, false
	}
	return s.stored.ID, true
}

// User returns the user who has signed in, or "".
func (s *Session) User() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.stored == nil {
		return ""
	}
	return s.stored.User
}

// Get decodes an entry into target, as json.Unmarshal does. If the entry does not exist, target keeps its value.
func (s *Session) Get(name string, target any) (found bool, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.stored == nil {
		return false, nil
	}
	return s.stored.Decode(name, target)
}

// Set stores an entry as JSON. If concurrent requests set the same entry, the last one wins.
func (s *Session) Set(ctx context.Context, name string, value any) error {
	return s.Change(ctx, func(content *tenure.WebContent) error {
		content.Data[name] = value
		return nil
	})
}

// Delete removes an entry.
func (s *Session) Delete(ctx context.Context, name string) error {
	return s.Change(ctx, func(content *tenure.WebContent) error {
		delete(content.Data, name)
		return nil
	})
}

// Change changes several entries in one write, or one entry based on its current value. As in [tenure.WebSessions.Change], change may be
// called again. It must not call the methods of this session, and only [Session.SignIn] may set the user.
func (s *Session) Change(ctx context.Context, change func(*tenure.WebContent) error) error {
	checked := func(content *tenure.WebContent) error {
		user := content.User
		if err := change(content); err != nil || content.User == user {
			return err
		}
		return fmt.Errorf("%w: to change the user, call SignIn or SignOut, which also replace the token", tenure.ErrInvalid)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.stored != nil {
		changed, err := s.store.Change(ctx, s.stored.ID, checked)
		if err == nil {
			s.stored = changed
		}
		return err
	}
	content := tenure.WebContent{Idle: s.options.Idle, Data: map[string]any{}}
	if err := checked(&content); err != nil || len(content.Data) == 0 {
		return err
	}
	return s.replace(ctx, content)
}

// SignIn starts a session for a user, with a new token and a new lifetime. The old token is invalid afterwards. The visitor keeps the
// data, unless it belongs to another user.
func (s *Session) SignIn(ctx context.Context, user string) error {
	if user == "" {
		return fmt.Errorf("%w: the user must not be empty", tenure.ErrInvalid)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	content := tenure.WebContent{User: user, Idle: s.options.Idle}
	if s.stored != nil {
		// Other requests may have changed or ended it.
		old, err := s.store.Get(ctx, s.stored.ID)
		if err != nil && !errors.Is(err, tenure.ErrNoWebSession) {
			return err
		} else if err == nil && (old.User == "" || old.User == user) {
			content.Data = old.Data
		}
	}
	return s.replace(ctx, content)
}

// replace creates a session, and ends the old one. After an error, nobody has the new token, and that session expires.
func (s *Session) replace(ctx context.Context, content tenure.WebContent) error {
	if !s.response.setCookie(nil) {
		return ErrResponseBegun
	}
	token, created, err := s.store.Create(ctx, content, s.options.Lifetime)
	if err == nil && s.stored != nil {
		err = s.store.End(ctx, s.stored.ID)
	}
	if err != nil {
		return err
	} else if !s.response.setCookie(s.options.cookie(token.Secret())) {
		return ErrResponseBegun
	}
	s.stored = created
	return nil
}

// SignOut ends the session with its data, and deletes the cookie unless the response has begun. After an error, it may still be valid.
func (s *Session) SignOut(ctx context.Context) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.stored == nil {
		return nil
	} else if err := s.store.End(ctx, s.stored.ID); err != nil {
		return err
	}
	s.stored = nil
	s.response.setCookie(s.options.cookie(""))
	return nil
}
