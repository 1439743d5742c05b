//! Carries out the runbooks of `docs/etcd/runbooks.md`, and in [`sharded`] those of the other store. Each test causes a trouble with real processes, checks the signs that
//! the page names, and runs the commands that it reads from the page.

mod data;
mod histories;
mod load;
mod machine;
mod members;
mod night;
mod page;
mod sharded;
mod shell;
