// Package txn passes reads on to a transaction of client-go.
package txn

import (
	"context"

	"github.com/pingcap/tidb/pkg/kv"
	client "github.com/tikv/client-go/v2/kv"
	"github.com/tikv/client-go/v2/txnkv/transaction"
)

type reader struct{ inner *transaction.KVTxn }

// NewTiKVTxn wraps a transaction.
func NewTiKVTxn(inner *transaction.KVTxn) kv.Transaction { return reader{inner} }

func (r reader) BatchGet(ctx context.Context, keys []kv.Key) (map[string]client.ValueEntry, error) {
	plain := make([][]byte, len(keys))
	for i, key := range keys {
		plain[i] = key
	}
	return r.inner.BatchGet(ctx, plain)
}
