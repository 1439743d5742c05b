//! A model of the cutover, checked with `stateright`.
//!
//! The commands in the model are the production code: each is a future whose calls to the stores are the model's steps. Between two
//! calls, clients write, commands die or overtake each other, replies get lost, requests arrive late, stores fail, and operators
//! disarm alarms. The stores are small stand-ins, but their records change by the production rules too.
//!
//! - `stores` has the clusters, and `world` what must hold for all of them together.
//! - `process` runs a command until its next call, and `runs` remembers where each sequence of answers leads.
//! - `search` lists what can happen in a state, and `scenarios` has the tests.

mod calls;
mod process;
mod runs;
mod scenarios;
mod search;
mod stores;
mod world;
