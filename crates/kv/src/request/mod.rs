//! Requests, commands and their results as plain data; how commands are encoded in the log; and the checks that need no
//! state.
//!
//! This directory must not know the state, nor how it is stored.

mod auth;
pub(crate) mod check;
pub(crate) mod codec;
mod command;
mod operations;
mod span;
pub(crate) mod standby;

pub use auth::{Accounts, AuthCommand, AuthReply, PasswordHash, Permission, PermissionKind, TokenDigest};
pub use command::{
    Alarm, Command, DeleteRangeReply, FeatureLevel, Member, MemberCommand, Outcome, Reply, ResponseOp, TxnReply,
};
pub use operations::{
    Compare, CompareResult, CompareTarget, DeleteRangeRequest, Event, EventKind, KeyRange, KeyValue, PutRequest,
    RangeRequest, RangeResult, RequestOp, SortOrder, SortTarget, TxnRequest,
};
pub(crate) use span::{Span, span};
