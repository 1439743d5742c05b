//! Runs the commands of the manual's runbooks and task pages against real processes. A runbook's test causes the
//! failure, checks the symptoms that the page names, and runs the commands that it reads from the page.

mod backups;
mod data;
mod deploy;
mod drill;
mod init_files;
mod load;
mod machine;
mod members;
mod observers;
mod page;
mod secured;
mod sharded;
mod shell;
mod split_brain;
mod tenants;
mod tutorials;
