// Reads a configuration set: the settings of an application, stored as one JSON object. A set can inherit from another set, and temporary
// overrides can replace its items. All of them are read at one revision.

package tenure

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"go.etcd.io/etcd/api/v3/mvccpb"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/tenure/tenure/clients/go/internal/items"
)

const (
	setNameBytesMax = 256
	// chainLenMax lets the keys of all sets fit into one transaction.
	chainLenMax = 32
)

var (
	// ErrNoConfig means that a configuration set does not exist.
	ErrNoConfig = errors.New("tenure: there is no such configuration set")
	// ErrDamaged means that a configuration set or a web session does not have the right format, or that the chain of a set is broken.
	ErrDamaged = errors.New("tenure: the stored data is invalid")
)

// Config is one version of a configuration set, with its inherited items and its overrides. It never changes.
type Config struct {
	// Revision is the revision at which it was read, or 0 if it comes from a file.
	Revision int64
	items    items.Items
}

// Get decodes an item such as "log.level" into target, as json.Unmarshal does. If the item does not exist, target keeps its value, which
// thus is the default. A string such as "8080" is also a number, because sets from environment files have only strings.
func (c *Config) Get(item string, target any) (found bool, err error) {
	value, found := items.Get(c.items, item)
	if !found {
		return false, nil
	}
	encoded, _ := items.Encode(value)
	err = items.Unmarshal(encoded, target)
	if text, isText := value.(string); err != nil && (!isText || items.Unmarshal([]byte(text), target) != nil) {
		return true, fmt.Errorf("%w: the item %q does not fit into %T: %w", ErrInvalid, item, target, err)
	}
	return true, nil
}

// Items returns a copy of all items, nested as they were published. Numbers have the type json.Number.
func (c *Config) Items() map[string]any { return items.Clone(c.items) }

// ReadConfig reads a configuration set once. For the set and each that it extends, the user must be allowed to read the key /config/SET
// and the prefix /config-overrides/SET/.
func (c *Client) ReadConfig(ctx context.Context, set string) (*Config, error) {
	if err := checkSetName(set); err != nil {
		return nil, err
	}
	read, err := c.readChain(ctx, []string{set})
	return read.config, err
}

func checkSetName(set string) error {
	return checkSegment("name of a configuration set", set, setNameBytesMax)
}

func setKey(set string) string          { return "/config/" + set }
func overridesPrefix(set string) string { return "/config-overrides/" + set + "/" }

// chain is a set and those that it extends, as they were read.
type chain struct {
	sets []string
	// keys has two lists for each set: its own key, and those of its overrides.
	keys   [][]*mvccpb.KeyValue
	layers layers
	config *Config
}

// readChain gets the sets of the last read. If the chain is still the same, one request is enough.
func (c *Client) readChain(ctx context.Context, sets []string) (chain, error) {
	for isRemembered := len(sets) > 1; ; {
		keys, revision, err := c.readSets(ctx, sets)
		switch last := len(sets) - 1; {
		case errors.Is(err, ErrPermission) && isRemembered:
			// The set may no longer extend the forbidden one.
			sets, isRemembered = sets[:1], false
			continue
		case errors.Is(err, ErrPermission) && last > 0:
			return chain{}, fmt.Errorf("the set %q extends %q: %w", sets[last-1], sets[last], err)
		case err != nil:
			return chain{}, err
		}
		var published []items.Items
		if sets, published, err = parseChain(sets, keys); err != nil {
			return chain{}, err
		} else if len(published) == len(sets) {
			var all layers
			for i, set := range sets {
				all = append(all, newLayer(set, published[i], keys[2*i+1]))
			}
			return chain{sets, keys[:2*len(sets)], all, &Config{Revision: revision, items: all.items(time.Time{})}}, nil
		}
	}
}

func (c *Client) readSets(ctx context.Context, sets []string, options ...clientv3.OpOption) ([][]*mvccpb.KeyValue, int64, error) {
	var reads []clientv3.Op
	for _, set := range sets {
		reads = append(reads, clientv3.OpGet(setKey(set), options...))
		reads = append(reads, clientv3.OpGet(overridesPrefix(set), append(options, clientv3.WithPrefix())...))
	}
	return c.readTogether(ctx, reads)
}

// parseChain returns the sets of the chain, and their published items. If the last set was not among those read, it has no items.
func parseChain(read []string, keys [][]*mvccpb.KeyValue) (sets []string, layers []items.Items, err error) {
	sets = []string{read[0]}
	for i := 0; i < len(read) && read[i] == sets[i]; i++ {
		if len(keys[2*i]) == 0 && i == 0 {
			return nil, nil, fmt.Errorf("%w: %q", ErrNoConfig, sets[i])
		} else if len(keys[2*i]) == 0 {
			return nil, nil, fmt.Errorf("%w: the set %q extends %q, which does not exist", ErrDamaged, sets[i-1], sets[i])
		}
		layer, err := items.Decode(keys[2*i][0].Value)
		if err != nil {
			return nil, nil, fmt.Errorf("%w: the set %q is not a JSON object: %v", ErrDamaged, sets[i], err)
		}
		extends, hasParent := layer["extends"]
		delete(layer, "extends")
		layers = append(layers, layer)
		switch parent, isName := extends.(string); {
		case !hasParent:
			return sets, layers, nil
		case !isName:
			return nil, nil, fmt.Errorf("%w: the item extends of %q must be the name of a set", ErrDamaged, sets[i])
		case slices.Contains(sets, parent):
			return nil, nil, fmt.Errorf("%w: a set extends itself: %s extends %s", ErrDamaged, strings.Join(sets, " extends "), parent)
		case len(sets) == chainLenMax:
			return nil, nil, fmt.Errorf("%w: the chain of %q has more than %d sets", ErrDamaged, sets[0], chainLenMax)
		default:
			sets = append(sets, parent)
		}
	}
	return sets, layers, nil
}
