// The client's log, and its warnings about mistakes in the program.

package tenure

import (
	"context"
	"log/slog"
)

// noLogger is the default of [WithLogger].
var noLogger = slog.New(slog.DiscardHandler)

// WithLogger logs failed renewals, risks, losses, failovers and replaced connections. Secrets, tokens and values are never logged.
//
// By default, the client logs only mistakes in the program, such as web sessions without a namespace. They go to [slog.Default].
func WithLogger(logger *slog.Logger) Option {
	return func(c *Client) { c.log = logger }
}

// warnOnce reports a mistake in the program, even if the client has no logger. The message must not depend on data, because it is kept.
func (c *Client) warnOnce(message string) {
	if _, isRepeat := c.warnings.LoadOrStore(message, true); isRepeat {
		return
	}
	if c.log == noLogger {
		recovering(slog.Default()).Warn("tenure: " + message)
	} else {
		c.log.Warn(message)
	}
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
