//! `/debug/…`: information about a running member. In etcd, `--enable-pprof` serves the profiles of the Go runtime;
//! here it lists the threads with their processor time.

use std::cmp::Reverse;
use std::fmt::Write as _;

use http::{Method, Response, StatusCode};
use kontiki_code_size::ColdSort;
use kontiki_rpc_server::Body;
use kontiki_world::platform::{self, ThreadUsage};
use serde_json::json;

use super::responses::{json as json_response, not_found, only_get, text};
use crate::shared::Server;

/// Answers a request below `/debug/`.
pub(crate) fn serve(server: &Server, method: &Method, path: &str) -> Response<Body> {
    only_get(method, || match path {
        "/debug/vars" => vars(server),
        "/debug/pprof/" | "/debug/pprof" => text(StatusCode::OK, "/debug/pprof/\n\nthreads\n"),
        "/debug/pprof/threads" => text(StatusCode::OK, threads()),
        "/debug/pprof/profile" | "/debug/pprof/heap" | "/debug/pprof/goroutine" | "/debug/pprof/trace" => text(
            StatusCode::NOT_IMPLEMENTED,
            "Go runtime profiles are not available in Kontiki: use /debug/pprof/threads, or run `perf record -p PID`\n",
        ),
        _ => not_found(),
    })
}

/// etcd's variables: the state of Raft, and the limits of this process. The command line is left out, because it may
/// contain secrets.
fn vars(server: &Server) -> Response<Body> {
    let status = server.store.status();
    let state = match (status.is_leader, status.is_learner) {
        (true, _) => "StateLeader",
        (false, true) => "StateLearner",
        (false, false) => "StateFollower",
    };
    let process = platform::current().own_usage();
    let vars = json!({
        "file_descriptor_limit": process.descriptors_max.unwrap_or_default(),
        "memstats": { "Sys": process.resident_bytes.unwrap_or_default() },
        "raft.status": {
            "id": format!("{:x}", status.member_id),
            "term": status.term,
            "commit": status.raft_index,
            "lead": format!("{:x}", status.leader.unwrap_or_default()),
            "raftState": state,
            "applied": status.applied_index,
        },
    });
    json_response(StatusCode::OK, vars.to_string())
}

/// Name, state and processor time of every thread. Only Linux lists them.
fn threads() -> String {
    let mut out = String::from("CPU seconds, state, thread\n");
    let mut threads = platform::current().threads();
    threads.cold_sort_by_key(|thread| Reverse(thread.cpu_time));
    for ThreadUsage { name, state, cpu_time } in threads {
        let _ = writeln!(out, "{:10.2} {state} {name}", cpu_time.as_secs_f64());
    }
    out
}
