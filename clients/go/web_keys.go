// The keys of web sessions. Each namespace has its own prefix, so a token is valid in only one of them.

package tenure

import (
	"regexp"
	"strings"
)

var namespacePattern = regexp.MustCompile(`^[A-Za-z0-9][A-Za-z0-9._-]{0,63}$`)

// webKeys is what all keys of a namespace begin with.
type webKeys string

func webKeysIn(namespace string) (webKeys, error) {
	if !namespacePattern.MatchString(namespace) {
		return "", invalid("a namespace must have 1 to 64 characters of A-Za-z0-9._- and start with a letter or digit, not %q", namespace)
	}
	return webKeys("/web-sessions/" + namespace), nil
}

func (k webKeys) sessions() string { return string(k) + "/sessions/" }

func (k webKeys) session(id WebSessionID) string { return k.sessions() + id.String() }

// index is the prefix of a user's sessions. Without the escapes, "a" would also have the sessions of "a/b".
func (k webKeys) index(user string) string {
	return string(k) + "/sessions-by-user/" + strings.ReplaceAll(strings.ReplaceAll(user, "%", "%25"), "/", "%2F") + "/"
}
