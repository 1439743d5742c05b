//! Replicated SQLite: a state machine that is durable by itself, with TLS between the members and sessions for its clients.
//!
//! ```text
//! cargo run --release -p kontiki-embed --example sqlite -- --id 1 --dir data1 --listen 127.0.0.1:7001 --clients 127.0.0.1:8001 \
//!     --peer 2=127.0.0.1:7002 --peer 3=127.0.0.1:7003       # and the same for 2 and 3
//! ```
//!
//! More flags: `--tls CERT,KEY,CA`, `--join`, `--alone` (after a majority is lost) and `--import FILE`. A client sends lines to any
//! member, for example with `nc 127.0.0.1 8001`, and gets a line of JSON for each; see [`answer`]. That port has no login.

use std::fs::File;
use std::io::Read;
use std::os::unix::fs::FileExt;
use std::path::PathBuf;
use std::sync::Arc;

use kontiki_embed::typed::{
    ApplyError, CallError, Context, Durable, Failure, Group, GroupId, Node, NodeId, OnDisk, Place, ProposeError,
    Record, SessionId, Snapshot, StateMachine, Tls, Versioned,
};
use rusqlite::hooks::{AuthAction, AuthContext, Authorization};
use rusqlite::{Connection, ErrorCode, OpenFlags, types::ValueRef};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::{TcpListener, TcpStream};

/// These would give other results on each member. Clients put times and random numbers into their statements.
const NOT_DETERMINISTIC: &str = "random randomblob date time datetime julianday unixepoch strftime timediff current_date \
    current_time current_timestamp changes total_changes last_insert_rowid sqlite_version sqlite_source_id";

struct Database {
    path: PathBuf,
    /// It stays open, because closing it would drop SQLite's locks.
    file: Arc<File>,
    /// Opened when it is needed, so that a snapshot can take the place of the file.
    connection: Option<Connection>,
    /// The commands that have succeeded in the open transaction.
    uncommitted: Vec<String>,
}

impl Database {
    fn open(place: &Place<'_>) -> Result<Database, Failure> {
        let path = place.dir()?.join("db.sqlite");
        let file = Arc::new(File::options().read(true).write(true).create(true).truncate(false).open(&path)?);
        Ok(Database { path, file, connection: None, uncommitted: Vec::new() })
    }

    fn connection(&mut self) -> Result<&mut Connection, Failure> {
        if self.connection.is_none() {
            let db = Connection::open(&self.path)?;
            // A commit needs no sync, because Raft's log has the commands until `sync`.
            db.execute_batch(
                "PRAGMA journal_mode = WAL; PRAGMA synchronous = NORMAL; PRAGMA journal_size_limit = 16000000",
            )?;
            // A deferred foreign key would fail the commit of a whole batch.
            db.execute_batch(
                "PRAGMA foreign_keys = OFF; CREATE TABLE IF NOT EXISTS kontiki (key INTEGER PRIMARY KEY, value BLOB)",
            )?;
            for name in NOT_DETERMINISTIC.split_whitespace() {
                let refusal =
                    move || rusqlite::Error::UserFunctionError(format!("{name}() would differ between members").into());
                db.create_scalar_function(name, -1, Default::default(), move |_| Err::<i64, _>(refusal()))?;
            }
            self.connection = Some(db);
        }
        self.connection.as_mut().ok_or("no connection".into())
    }

    /// Begins a new transaction with the commands that a rollback has undone.
    fn redo_transaction(&mut self) -> Result<(), Failure> {
        self.begin()?;
        let db = self.connection.as_mut().ok_or("no connection")?;
        for sql in &self.uncommitted {
            if let Some(error) = execute(db, sql)? {
                return Err(format!("a command that had succeeded failed after a rollback: {error}").into());
            }
        }
        Ok(())
    }

    /// A connection that sees the present state, whatever is written later.
    fn view(&self) -> Result<Connection, Failure> {
        let mut view = Connection::open_with_flags(&self.path, OpenFlags::SQLITE_OPEN_READ_ONLY)?;
        view.execute_batch("BEGIN")?;
        view.query_row("SELECT count(*) FROM kontiki", [], |_| Ok(()))?;
        view.authorizer(Some(authorize))?;
        Ok(view)
    }
}

/// Keeps clients away from transactions, other files, state that is not replicated, and the records.
fn authorize(context: AuthContext<'_>) -> Authorization {
    use AuthAction::*;
    match context.action {
        Transaction { .. } | Savepoint { .. } | Attach { .. } | Pragma { .. } => Authorization::Deny,
        Insert { .. } if context.database_name == Some("temp") => Authorization::Deny,
        Read { table_name: "kontiki", .. }
        | Insert { table_name: "kontiki" }
        | Update { table_name: "kontiki", .. } => Authorization::Deny,
        Delete { table_name: "kontiki" } | AlterTable { table_name: "kontiki", .. } => Authorization::Deny,
        CreateTrigger { table_name: "kontiki", .. } | CreateIndex { table_name: "kontiki", .. } => Authorization::Deny,
        _ => Authorization::Allow,
    }
}

/// Executes the statements of a command, all or none. Returns an error in them, which every member finds. Any other error, such as
/// a full disk, concerns only this member.
fn execute(db: &mut Connection, sql: &str) -> Result<Option<SqlError>, Failure> {
    use ErrorCode::{AuthorizationForStatementDenied, ConstraintViolation, TooBig, TypeMismatch, Unknown};
    db.execute_batch("SAVEPOINT command")?;
    db.authorizer(Some(authorize))?;
    let done = db.execute_batch(sql);
    db.authorizer(None::<fn(AuthContext<'_>) -> Authorization>)?;
    let Err(error) = done else { return Ok(db.execute_batch("RELEASE command").map(|()| None)?) };
    match error.sqlite_error_code() {
        None | Some(Unknown | ConstraintViolation | TypeMismatch | TooBig | AuthorizationForStatementDenied) => {}
        Some(_) => return Err(error.into()),
    }
    if !db.is_autocommit() {
        db.execute_batch("ROLLBACK TO command; RELEASE command")?;
    }
    Ok(Some(SqlError(error.to_string())))
}

/// Why SQLite has rejected a command.
#[derive(Debug, Serialize, Deserialize, thiserror::Error)]
#[error("{0}")]
struct SqlError(String);

impl StateMachine for Database {
    /// One or more SQL statements.
    type Command = String;
    type Output = ();
    type Error = SqlError;
    type Storage = OnDisk;

    fn apply(&mut self, sql: String, _context: &Context) -> Result<(), ApplyError<SqlError>> {
        let db = self.connection().map_err(ApplyError::Failed)?;
        let Some(rejection) = execute(db, &sql).map_err(ApplyError::Failed)? else {
            self.uncommitted.push(sql);
            return Ok(());
        };
        if db.is_autocommit() {
            // `OR ROLLBACK` has ended the transaction, and has also undone the earlier commands of this batch.
            self.redo_transaction().map_err(ApplyError::Failed)?;
        }
        Err(rejection.into())
    }

    /// A log that was written with the byte-level API contains plain SQL.
    fn convert(command: &Versioned<'_>) -> Result<String, Failure> {
        match command.version() {
            0 => Ok(String::from_utf8_lossy(command.as_bytes()).into_owned()),
            version => Err(format!("the command has the unknown version {version}: upgrade this member").into()),
        }
    }

    /// The file itself is the snapshot. Once it has everything, a view keeps SQLite from changing it: commits go to SQLite's log.
    fn snapshot(&self) -> Result<Snapshot, Failure> {
        let db = self.connection.as_ref().ok_or("no connection")?;
        let (logged, copied): (i64, i64) =
            db.query_row("PRAGMA wal_checkpoint", [], |row| Ok((row.get(1)?, row.get(2)?)))?;
        if logged < 0 || copied < logged {
            return Err("a long read or another snapshot is under way".into());
        }
        let (view, file) = (self.view()?, Arc::clone(&self.file));
        Ok(Snapshot::write_later(move |out| {
            let (_view, mut part, mut offset) = (view, vec![0; 1 << 20], 0);
            while let bytes @ 1.. = file.read_at(&mut part, offset)? {
                out.write_all(&part[..bytes])?;
                offset += bytes as u64;
            }
            Ok(())
        }))
    }

    fn restore(&mut self, snapshot: &mut dyn Read) -> Result<(), Failure> {
        self.connection = None;
        self.file.set_len(0)?;
        std::io::copy(snapshot, &mut self.file)?;
        Ok(self.file.sync_all()?)
    }
}

impl Durable for Database {
    fn begin(&mut self) -> Result<(), Failure> {
        Ok(self.connection()?.execute_batch("BEGIN")?)
    }

    fn commit(&mut self, records: &[Record]) -> Result<(), Failure> {
        self.uncommitted.clear();
        let db = self.connection()?;
        for Record { key, value } in records {
            db.execute("REPLACE INTO kontiki VALUES (?, ?)", (key, value))?;
        }
        Ok(db.execute_batch("COMMIT")?)
    }

    fn records(&mut self) -> Result<Vec<Record>, Failure> {
        let mut all = self.connection()?.prepare("SELECT key, value FROM kontiki")?;
        Ok(all.query_map([], |row| Ok(Record { key: row.get(0)?, value: row.get(1)? }))?.collect::<Result<_, _>>()?)
    }

    fn sync(&mut self) -> Result<(), Failure> {
        self.connection()?;
        // SQLite syncs the database before it reuses its log. So only that log can be missing, and the names of new files.
        File::open(self.path.with_extension("sqlite-wal"))?.sync_all()?;
        Ok(File::open(self.path.with_file_name(""))?.sync_all()?)
    }
}

fn query(view: &Connection, sql: &str) -> Result<Value, Failure> {
    let cell = |cell: ValueRef<'_>| match cell {
        ValueRef::Null => Value::Null,
        ValueRef::Integer(number) => number.into(),
        ValueRef::Real(number) => number.into(),
        ValueRef::Text(text) => String::from_utf8_lossy(text).into(),
        ValueRef::Blob(bytes) => bytes.into(),
    };
    let mut statement = view.prepare(sql)?;
    let columns = statement.column_count();
    let rows =
        statement.query_map([], |row| (0..columns).map(|i| row.get_ref(i).map(cell)).collect::<Result<Value, _>>())?;
    Ok(rows.collect::<Result<_, _>>()?)
}

/// After no answer to a `write`, or one with `"again": true`, a client sends the same line to any member. It is executed once.
async fn answer(group: &Group<Database>, line: &str) -> Result<Value, Failure> {
    let id = |text: &str| text.trim().parse().map(NodeId);
    Ok(match line.split_once(' ').unwrap_or((line, "")) {
        ("session", _) => group.open_session().await?.id().0.into(),
        ("write", rest) if rest.splitn(3, ' ').count() == 3 => {
            let words: Vec<&str> = rest.splitn(3, ' ').collect();
            match group.propose_once(SessionId(words[0].parse()?), words[1].parse()?, words[2].to_owned()).await {
                Ok(_) => "done".into(),
                Err(ProposeError::Rejected(error)) => return Err(error.into()),
                Err(ProposeError::Call(error)) => return Err(error.into()),
            }
        }
        ("read", sql) => {
            let sql = sql.to_owned();
            group.read_apart(Database::view, move |view| query(&view?, &sql)).await??
        }
        ("add", new) => group.add_learner(id(new)?).await.map(|()| "added")?.into(),
        ("promote", learner) => group.promote(id(learner)?).await.map(|()| "promoted")?.into(),
        ("remove", old) => group.remove(id(old)?).await.map(|()| "removed")?.into(),
        ("export", path) => group.export(path).await?.0.into(),
        ("status", _) => format!("{:?}", group.report().await?).into(),
        _ => Err(
            "send: session | write SESSION NUMBER SQL | read SQL | add ID | promote ID | remove ID | export FILE | status",
        )?,
    })
}

/// Another member can answer if this one has stopped, and sessions make it safe to repeat a write.
fn should_retry(error: &CallError) -> bool {
    error.is_retryable() || error.needs_another_member() || *error == CallError::Unknown
}

async fn serve(group: Group<Database>, socket: TcpStream) -> std::io::Result<()> {
    let (mut socket, mut line) = (BufReader::new(socket), Vec::new());
    while (&mut socket).take(16 << 20).read_until(b'\n', &mut line).await? > 0 && line.ends_with(b"\n") {
        let response = match answer(&group, String::from_utf8_lossy(&std::mem::take(&mut line)).trim()).await {
            Ok(value) => json!({ "ok": value }),
            Err(error) => {
                let again = error.downcast_ref().is_some_and(should_retry);
                json!({ "error": error.to_string(), "again": again })
            }
        };
        socket.write_all(format!("{response}\n").as_bytes()).await?;
    }
    Ok(())
}

async fn run() -> Result<(), Failure> {
    let words: Vec<String> = std::env::args().collect();
    let (has, all) =
        (|flag| words.iter().any(|word| word == flag), |flag| words.windows(2).filter(move |pair| pair[0] == flag));
    let one =
        |flag| all(flag).map(|pair| &pair[1]).next().ok_or(format!("{flag} is missing: see the top of sqlite.rs"));
    let mut builder = Node::builder(NodeId(one("--id")?.parse()?)).data_dir(one("--dir")?).listen(one("--listen")?);
    for pair in all("--peer") {
        let (id, address) = pair[1].split_once('=').ok_or("write --peer ID=HOST:PORT")?;
        builder = builder.peer(NodeId(id.parse()?), address);
    }
    if let Ok(files) = one("--tls") {
        let [cert, key, ca] = files.split(',').collect::<Vec<_>>()[..] else {
            return Err("write --tls CERT,KEY,CA".into());
        };
        builder = builder.tls(Tls::new(cert, key, ca));
    }
    builder = if has("--join") { builder.join() } else { builder };
    builder = if has("--alone") { builder.force_new_cluster() } else { builder };
    builder = all("--import").fold(builder, |builder, pair| builder.import(GroupId(1), &pair[1]));
    let (clients, node) = (TcpListener::bind(one("--clients")?).await?, builder.open(Database::open).await?);
    let mut terminate = tokio::signal::unix::signal(tokio::signal::unix::SignalKind::terminate())?;
    loop {
        tokio::select! {
            Ok((socket, _)) = clients.accept() => drop(tokio::spawn(serve(node.group(GroupId(1)), socket))),
            stopped = node.stopped() => return Ok(stopped?),
            _ = tokio::signal::ctrl_c() => break,
            _ = terminate.recv() => break,
        }
    }
    node.shutdown().await?;
    Ok(())
}

#[tokio::main]
async fn main() -> std::process::ExitCode {
    tracing_subscriber::fmt().with_writer(std::io::stderr).init();
    run()
        .await
        .inspect_err(|error| eprintln!("{error}"))
        .map_or(std::process::ExitCode::FAILURE, |()| std::process::ExitCode::SUCCESS)
}
