// Package unistore takes the place of TiDB's mock store. It cannot be started, so no test can pass by using it.
package unistore

import (
	"errors"

	"github.com/tikv/client-go/v2/testutils"
	"github.com/tikv/client-go/v2/tikv"
	pd "github.com/tikv/pd/client"
)

// RPCClient is never created.
type RPCClient struct{ tikv.Client }

// New always fails.
func New(string, []string) (*RPCClient, pd.Client, testutils.Cluster, error) {
	return nil, nil, nil, errors.New("there is no mock store here: run the tests with --with-tikv")
}

// BootstrapWithSingleStore is never reached, because New fails.
func BootstrapWithSingleStore(testutils.Cluster) {}
