// Package kv has the types through which client-go's tests read several keys at once.
package kv

import (
	"context"

	client "github.com/tikv/client-go/v2/kv"
)

// Key is a key of the store.
type Key []byte

// Transaction has the only method that the tests call.
type Transaction interface {
	BatchGet(context.Context, []Key) (map[string]client.ValueEntry, error)
}
