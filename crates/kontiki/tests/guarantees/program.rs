//! A program on `kontiki-embed`: a map in three groups. A client sends one line, and gets one back.
//!
//! `clients/upgrade` also builds this file with a release of the library. Then it is no test, and what the release lacks is left out.

use std::collections::BTreeMap;
use std::error::Error;
use std::io::Read;
use std::path::Path;
use std::sync::Arc;

use kontiki_embed::{Builder, Bytes, Group, GroupId, Node, NodeId, RestoreError, Snapshot, StateMachine};
use serde_json::Value;
use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::{TcpListener, TcpStream};
use tokio::signal::unix::{SignalKind, signal};

/// The variable with the settings, as JSON.
pub const SETTINGS: &str = "MEMBER_SETTINGS";
pub const GROUPS: u64 = 3;

#[derive(Default)]
struct Map(BTreeMap<String, String>);

impl StateMachine for Map {
    fn apply(&mut self, command: &[u8]) -> Bytes {
        let (key, value) = str::from_utf8(command).unwrap().split_once(' ').unwrap();
        self.0.insert(key.to_owned(), value.to_owned());
        Bytes::new()
    }

    fn snapshot(&self) -> Snapshot {
        self.0.iter().flat_map(|(key, value)| [key, " ", value, "\n"]).collect::<String>().into_bytes().into()
    }

    fn restore(&mut self, snapshot: &mut dyn Read) -> Result<(), RestoreError> {
        std::io::read_to_string(snapshot)?.lines().for_each(|line| drop(self.apply(line.as_bytes())));
        Ok(())
    }
}

fn describe(settings: &Value) -> Builder<Map> {
    let text = |name: &str| settings[name].as_str().unwrap();
    let (id, machine) = (|id: &Value| NodeId(id.as_u64().unwrap()), Path::new(text("machine")));
    let mut builder =
        Node::builder(id(&settings["id"])).data_dir(machine.join("data")).groups((1..=GROUPS).map(GroupId));
    builder = builder.listen(text("listen"));
    for peer in settings["peers"].as_array().unwrap() {
        builder = builder.peer(id(&peer[0]), peer[1].as_str().unwrap());
    }
    #[cfg(test)]
    let builder = with_later_settings(builder, settings);
    builder
}

#[cfg(test)]
fn with_later_settings(mut builder: Builder<Map>, settings: &Value) -> Builder<Map> {
    let text = |name: &str| settings[name].as_str().unwrap();
    let machine = Path::new(text("machine"));
    builder = builder.advertise(text("advertise"));
    let tls = kontiki_embed::Tls::new(machine.join("own.crt"), machine.join("own.key"), machine.join("ca.crt"));
    builder = match text("tls") {
        "Optional" => builder.tls(tls.allow_plaintext()),
        "Required" => builder.tls(tls),
        _ => builder,
    };
    if settings["holds_level"] == true {
        builder = builder.hold_feature_level();
    }
    match text("mode") {
        "join" => builder.join(),
        "force" => builder.force_new_cluster(),
        _ => builder,
    }
}

#[cfg_attr(test, tokio::test(flavor = "multi_thread"), ignore = "this is no test, but a member that the tests start")]
#[cfg_attr(not(test), tokio::main)]
async fn main() {
    let Ok(settings) = std::env::var(SETTINGS) else { return };
    let settings: Value = serde_json::from_str(&settings).unwrap();
    #[cfg(test)]
    tracing_subscriber::fmt().with_writer(std::io::stderr).init();
    #[cfg(test)]
    if settings["mode"] == "inspect" {
        return describe(&settings).inspect(|_| Map::default()).await.unwrap().iter().for_each(|it| println!("{it}"));
    }
    let mut stop = signal(SignalKind::terminate()).unwrap();
    let node = describe(&settings).start(|_| Map::default()).await.unwrap();
    let groups: Arc<[Group<Map>]> = (1..=GROUPS).map(|id| node.group(GroupId(id))).collect();
    let listener = TcpListener::bind(settings["clients"].as_str().unwrap()).await.unwrap();
    loop {
        tokio::select! {
            accepted = listener.accept() => drop(tokio::spawn(serve(accepted.unwrap().0, Arc::clone(&groups)))),
            reason = node.stopped() => panic!("{reason}"),
            _ = stop.recv() => return node.shutdown().await,
        }
    }
}

async fn serve(mut stream: TcpStream, groups: Arc<[Group<Map>]>) -> std::io::Result<()> {
    let mut request = String::new();
    BufReader::new(&mut stream).read_line(&mut request).await?;
    let response = match respond(&request.split_whitespace().collect::<Vec<_>>(), &groups).await {
        Ok(response) => format!("ok {response}\n"),
        Err(error) => format!("{error}\n"),
    };
    stream.write_all(response.as_bytes()).await
}

async fn respond(words: &[&str], groups: &[Group<Map>]) -> Result<String, Box<dyn Error + Send + Sync>> {
    let of_key = |key: &str| groups[usize::from(key.as_bytes()[0] - b'a')].clone();
    let numbered = |number: &str| &groups[number.parse::<usize>().unwrap() - 1];
    let get = async |key: &str| {
        let (group, key) = (of_key(key), key.to_owned());
        let value = group.read(move |map| map.0.get(&key).cloned().unwrap_or_default()).await;
        value.map_err(|error| format!("{error} ({:?})", group.status()))
    };
    match *words {
        ["put", key, value] => drop(of_key(key).propose(format!("{key} {value}")).await?),
        ["get", key] => return Ok(get(key).await?),
        ["leader"] => return Ok(groups[0].status()?.leader.ok_or("nobody leads")?.0.to_string()),
        ["voters", group] => {
            return Ok(format!("{:?}", numbered(group).members()?.voters.iter().map(|id| id.0).collect::<Vec<_>>()));
        }
        ["learner", new, group] => numbered(group).add_learner(NodeId(new.parse()?)).await?,
        ["promote", new, group] => numbered(group).promote(NodeId(new.parse()?)).await?,
        #[cfg(test)]
        ["replace", old, new, group] => numbered(group).replace(NodeId(old.parse()?), NodeId(new.parse()?)).await?,
        // The library has no clients but the program, so here the program is the greedy one.
        ["hoard", key] => {
            let command = Bytes::from(format!("{key} {}", get(key).await?));
            for (group, command) in (0..30_000).map(|_| (of_key(key), command.clone())) {
                tokio::spawn(async move { group.propose(command).await });
            }
        }
        _ => return Err("unknown request".into()),
    }
    Ok(String::new())
}
