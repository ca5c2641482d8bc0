// The settings and keys of a pool: numbered slots, which the cluster shares among workers. See "Pools" in clients/spec/formats.md.

package tenure

import (
	"context"
	"strconv"
	"time"

	"github.com/tenure/tenure/clients/go/tenurepb"
)

// These are the server's limits.
const (
	poolNameBytesMax = 120
	slotCountMax     = 1 << 16
)

// PoolSettings is for [Client.SetPool]. A field with its zero value keeps the current setting.
type PoolSettings struct {
	// Slots is the number of slots, up to 65,536. A new pool needs it.
	Slots int
	// ReturnDelay is how long the slots of a worker that has left wait for its return, up to a day; see [WithWorkerName].
	ReturnDelay *time.Duration
}

// SetPool creates a pool, or changes its settings. Running workers follow at once. It is applied at most once, like [Client.Put].
func (c *Client) SetPool(ctx context.Context, pool string, settings PoolSettings) error {
	if err := checkPoolName(pool); err != nil {
		return err
	} else if err := checkSlotCount(settings.Slots); err != nil && settings.Slots != 0 {
		return err
	}
	request := &tenurepb.SetPoolRequest{Pool: pool, Slots: uint32(settings.Slots)}
	if delay := settings.ReturnDelay; delay != nil {
		if *delay < 0 {
			return invalid("the return delay must not be negative, but is %v", *delay)
		}
		request.ReturnDelayMs = new(uint64(delay.Milliseconds()))
	}
	_, err := write(ctx, c, func(ctx context.Context, m *member) (*tenurepb.SetPoolResponse, error) {
		return m.pools.Set(ctx, request)
	})
	return poolError(pool, err)
}

func checkPoolName(pool string) error { return checkSegment("name of a pool", pool, poolNameBytesMax) }

func checkSlotCount(count int) error {
	if count < 1 || count > slotCountMax {
		return invalid("a pool has 1 to %d slots, not %d", slotCountMax, count)
	}
	return nil
}

func poolPrefix(pool string) string { return "/pools/" + pool + "/" }

// parseSlot refuses other spellings of a number, such as "07".
func parseSlot(text string) (number int, isSlot bool) {
	number, _ = strconv.Atoi(text)
	return number, number >= 0 && number < slotCountMax && text == strconv.Itoa(number)
}
