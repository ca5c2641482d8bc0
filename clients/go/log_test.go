// Tests of the default logger.

package tenure_test

import (
	"log"
	"strings"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	tenure "github.com/tenure/tenure/clients/go"
)

func TestALossIsLoggedWithoutAnySetUp(t *testing.T) {
	// Without *testing.T, the test does not run in parallel with others, which use the default logger too.
	c, client, ctx := start(struct{ testing.TB }{t}, 1)
	standard := make(lines, 100)
	defer log.SetOutput(log.Writer())
	log.SetOutput(standard)

	must(must(client.NewSession(ctx, tenure.WithTTL(time.Hour)))(t).Lock(ctx, "a"))(t)
	must(client.Delete(ctx, "a/", clientv3.WithPrefix()))(t)
	c.until("the warning", func() bool { return len(standard) > 0 && strings.Contains(<-standard, "WARN tenure: a lock is lost") })
}
