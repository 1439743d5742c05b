// Package suite imports what client-go's integration tests import, so that go.mod and go.sum fix the versions. The tests
// themselves are not in this repository.
package suite

import (
	_ "github.com/ninedraft/israce"
	_ "github.com/pingcap/tidb/pkg/store/driver/txn"
	_ "github.com/pingcap/tidb/pkg/store/mockstore/unistore"
	_ "github.com/stretchr/testify/suite"
	_ "github.com/tidwall/gjson"
	_ "go.uber.org/goleak"
)
