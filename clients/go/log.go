// The client's log.

package tenure

import (
	"context"
	"log/slog"
)

// WithLogger replaces [slog.Default] as the client's logger. The client logs failed renewals, risks, losses, failovers, and replaced
// connections. Secrets, tokens and values are never logged.
func WithLogger(logger *slog.Logger) Option {
	return func(c *Client) { c.log = logger }
}

// defaultHandler follows [slog.SetDefault], which a program may call after it has created its client.
type defaultHandler struct{}

func (defaultHandler) Enabled(ctx context.Context, level slog.Level) bool {
	return slog.Default().Enabled(ctx, level)
}

func (defaultHandler) Handle(ctx context.Context, record slog.Record) error {
	record.Message = "tenure: " + record.Message
	return slog.Default().Handler().Handle(ctx, record)
}

func (defaultHandler) WithAttrs(attrs []slog.Attr) slog.Handler {
	return slog.Default().Handler().WithAttrs(attrs)
}

func (defaultHandler) WithGroup(name string) slog.Handler {
	return slog.Default().Handler().WithGroup(name)
}

// recovering returns a logger that drops a record if its handler panics. The panic would interrupt a renewal or a release. If the program
// recovered from it, as net/http does, a lock could stay held for nobody.
func recovering(logger *slog.Logger) *slog.Logger {
	return slog.New(recoveringHandler{logger.Handler()})
}

type recoveringHandler struct{ slog.Handler }

func (h recoveringHandler) Enabled(ctx context.Context, level slog.Level) bool {
	defer func() { _ = recover() }()
	return h.Handler.Enabled(ctx, level)
}

func (h recoveringHandler) Handle(ctx context.Context, record slog.Record) error {
	defer func() { _ = recover() }()
	return h.Handler.Handle(ctx, record)
}
