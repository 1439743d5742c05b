//! Converts the store's requests to etcd's messages.

use kontiki_api::kv as mvccpb;
use kontiki_api::rpc::{self, compare, range_request, request_op::Request};
use kontiki_kv::{
    Compare, CompareResult, CompareTarget, KeyValue, RangeRequest, RequestOp, SortOrder, SortTarget, TxnRequest,
};

pub fn key_value(kv: mvccpb::KeyValue) -> KeyValue {
    let mvccpb::KeyValue { key, create_revision, mod_revision, version, value, lease } = kv;
    KeyValue { key, create_revision, mod_revision, version, value, lease }
}

pub fn range(request: &RangeRequest) -> rpc::RangeRequest {
    let sort_order = match request.sort_order {
        SortOrder::None => range_request::SortOrder::None,
        SortOrder::Ascend => range_request::SortOrder::Ascend,
        SortOrder::Descend => range_request::SortOrder::Descend,
    };
    let sort_target = match request.sort_target {
        SortTarget::Key => range_request::SortTarget::Key,
        SortTarget::Version => range_request::SortTarget::Version,
        SortTarget::Create => range_request::SortTarget::Create,
        SortTarget::Mod => range_request::SortTarget::Mod,
        SortTarget::Value => range_request::SortTarget::Value,
    };
    rpc::RangeRequest {
        key: request.range.key.clone(),
        range_end: request.range.range_end.clone(),
        limit: request.limit,
        revision: request.revision,
        sort_order: sort_order.into(),
        sort_target: sort_target.into(),
        serializable: false,
        keys_only: request.keys_only,
        count_only: request.count_only,
        min_mod_revision: request.min_mod_revision,
        max_mod_revision: request.max_mod_revision,
        min_create_revision: request.min_create_revision,
        max_create_revision: request.max_create_revision,
    }
}

pub fn txn(request: &TxnRequest) -> rpc::TxnRequest {
    rpc::TxnRequest {
        compare: request.compare.iter().map(condition).collect(),
        success: request.success.iter().map(operation).collect(),
        failure: request.failure.iter().map(operation).collect(),
    }
}

fn operation(operation: &RequestOp) -> rpc::RequestOp {
    let request = match operation {
        RequestOp::Range(request) => Request::RequestRange(range(request)),
        RequestOp::Put(put) => Request::RequestPut(rpc::PutRequest {
            key: put.key.clone(),
            value: put.value.clone(),
            lease: put.lease,
            prev_kv: put.prev_kv,
            ignore_value: put.ignore_value,
            ignore_lease: put.ignore_lease,
        }),
        RequestOp::DeleteRange(delete) => Request::RequestDeleteRange(rpc::DeleteRangeRequest {
            key: delete.range.key.clone(),
            range_end: delete.range.range_end.clone(),
            prev_kv: delete.prev_kv,
        }),
        RequestOp::Txn(request) => Request::RequestTxn(txn(request)),
    };
    rpc::RequestOp { request: Some(request) }
}

fn condition(Compare { range, result, target }: &Compare) -> rpc::Compare {
    use compare::{CompareTarget as Field, TargetUnion as Value};
    let result = match result {
        CompareResult::Equal => compare::CompareResult::Equal,
        CompareResult::Greater => compare::CompareResult::Greater,
        CompareResult::Less => compare::CompareResult::Less,
        CompareResult::NotEqual => compare::CompareResult::NotEqual,
    };
    let (field, value) = match target {
        CompareTarget::Version(version) => (Field::Version, Value::Version(*version)),
        CompareTarget::CreateRevision(revision) => (Field::Create, Value::CreateRevision(*revision)),
        CompareTarget::ModRevision(revision) => (Field::Mod, Value::ModRevision(*revision)),
        CompareTarget::Value(value) => (Field::Value, Value::Value(value.clone())),
        CompareTarget::Lease(id) => (Field::Lease, Value::Lease(*id)),
    };
    rpc::Compare {
        result: result.into(),
        target: field.into(),
        key: range.key.clone(),
        range_end: range.range_end.clone(),
        target_union: Some(value),
    }
}
