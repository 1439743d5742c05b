//! Authentication: who a caller is, passwords, tokens and permissions.

use std::sync::Arc;
use std::time::Duration;

use kontiki_kv::{AuthCommand, Command, KeyRange, OperationError, Permission, PermissionKind, Proposer, Subject};

use super::cluster::{Cluster, options, put};
use crate::{AuthOptions, Caller, ChangeAuth, Options, Store, StoreError, TokenText};

fn refused<T>(error: OperationError) -> Result<T, StoreError> {
    Err(StoreError::Operation(error))
}

async fn change(cluster: &mut Cluster, store: &Store, command: AuthCommand) {
    cluster.run(store.propose(Command::Auth(command))).await.unwrap();
}

async fn add(cluster: &mut Cluster, store: &Store, name: &str, password: Option<&str>) {
    let add = ChangeAuth::UserAdd { name: name.into(), password: password.map(str::to_owned) };
    cluster.run(store.change_auth(add)).await.unwrap();
}

/// Users root, alice (who may read and write `k`) and bob (without a password). Authentication is on.
async fn with_users(size: u64, auth: AuthOptions) -> Cluster {
    let mut cluster = Cluster::with(size, |options: &mut Options| options.auth = auth.clone()).await;
    let store = cluster.store(1);
    add(&mut cluster, &store, "root", Some("root's")).await;
    add(&mut cluster, &store, "alice", Some("alice's")).await;
    add(&mut cluster, &store, "bob", None).await;
    add(&mut cluster, &store, "empty", Some("")).await;
    for name in ["root", "reader"] {
        change(&mut cluster, &store, AuthCommand::RoleAdd { name: name.into() }).await;
    }
    let range = KeyRange { key: "k".into(), range_end: Default::default() };
    let permission = Permission { kind: PermissionKind::ReadWrite, range };
    for command in [
        AuthCommand::RoleGrantPermission { role: "reader".into(), permission },
        AuthCommand::UserGrantRole { user: "root".into(), role: "root".into() },
        AuthCommand::UserGrantRole { user: "alice".into(), role: "reader".into() },
    ] {
        change(&mut cluster, &store, command).await;
    }
    assert_eq!(
        cluster.run(store.authenticate("alice", "alice's".into())).await,
        refused(OperationError::AuthNotEnabled)
    );
    assert!(!store.auth_enabled());
    change(&mut cluster, &store, AuthCommand::Enable).await;
    assert!(store.auth_enabled());
    cluster.pass(Duration::from_millis(300)).await;
    cluster
}

fn quick() -> AuthOptions {
    AuthOptions { bcrypt_cost: 4, token_ttl: Duration::from_secs(60), ..AuthOptions::default() }
}

fn with_token(token: &TokenText) -> Caller {
    Caller { token: Some(token.clone()), ..Caller::default() }
}

#[tokio::test]
async fn only_the_right_password_gives_a_token() {
    let mut cluster = with_users(1, quick()).await;
    let store = cluster.store(1);
    for (name, password, error) in [
        ("alice", "Alice's", OperationError::AuthFailed),
        ("alice", "", OperationError::AuthFailed),
        ("nobody", "alice's", OperationError::AuthFailed),
        ("empty", "", OperationError::AuthFailed),
        ("bob", "bob's", OperationError::NoPasswordUser),
    ] {
        assert_eq!(cluster.run(store.authenticate(name, password.into())).await, refused(error), "{name}");
    }
    let (token, revision, term) = cluster.run(store.authenticate("alice", "alice's".into())).await.unwrap();
    assert_eq!((revision, term), (store.reader().revision(), store.status().term));
    let alice = cluster.run(store.recognize(&with_token(&token))).await.unwrap();
    assert_eq!((&*alice.user, alice.revision), ("alice", store.reader().auth_status().1));
    let (letters, index) = token.reveal().split_once('.').unwrap();
    let index: u64 = index.parse().unwrap();
    for wrong in [format!("{letters}.{}", index + 1), format!("x{letters}.{index}"), letters.to_owned(), String::new()]
    {
        let seen = cluster.run(store.recognize(&with_token(&TokenText::new(wrong.clone())))).await;
        assert_eq!(seen, Err(OperationError::InvalidAuthToken), "{wrong}");
    }
}

#[tokio::test]
async fn a_token_ends_when_it_is_not_used_and_lives_on_everywhere_when_it_is() {
    let mut cluster = with_users(3, quick()).await;
    let store = cluster.store(1);
    let (used, ..) = cluster.run(store.authenticate("alice", "alice's".into())).await.unwrap();
    let (idle, ..) = cluster.run(store.authenticate("alice", "alice's".into())).await.unwrap();
    for round in 0..6 {
        cluster.pass(Duration::from_secs(20)).await;
        let seen = cluster.run(cluster.store(2).recognize(&with_token(&used))).await;
        assert!(seen.is_ok(), "round {round}");
    }
    for id in 1..=3 {
        let seen = cluster.run(cluster.store(id).recognize(&with_token(&idle))).await;
        assert_eq!(seen, Err(OperationError::InvalidAuthToken));
        assert!(cluster.run(cluster.store(id).recognize(&with_token(&used))).await.is_ok(), "member {id}");
        let kept = cluster.store(id).reader().token_digests().len();
        assert_eq!(kept, 1, "the leader has deleted the other one");
    }
}

#[tokio::test]
async fn a_token_may_reach_a_member_before_the_entry_that_made_it() {
    let mut cluster = with_users(3, quick()).await;
    let late = cluster.follower();
    let other = (1..=3).find(|id| *id != late).unwrap();
    cluster.lives.get_mut(&late).unwrap().cut = true;
    let (token, ..) = cluster.run(cluster.store(other).authenticate("alice", "alice's".into())).await.unwrap();
    let store = cluster.store(late);
    let (seen, time) = cluster.timed(store.recognize(&with_token(&token))).await;
    assert_eq!(seen, Err(OperationError::InvalidAuthToken));
    assert!((Duration::from_secs(1)..Duration::from_millis(1_050)).contains(&time), "{time:?}");
    cluster.lives.get_mut(&late).unwrap().cut = false;
    let (seen, time) = cluster.timed(store.recognize(&with_token(&token))).await;
    assert!(seen.is_ok() && time < Duration::from_secs(1), "{seen:?} after {time:?}");
}

#[tokio::test]
async fn a_certificate_names_its_user_unless_it_is_the_gateways() {
    let cluster = with_users(1, quick()).await;
    let store = cluster.store(1);
    let revision = store.reader().auth_status().1;
    for (common_name, via_gateway, user) in
        [(Some("carol"), false, "carol"), (Some("carol"), true, ""), (None, false, "")]
    {
        let caller = Caller { token: None, common_name: common_name.map(Arc::from), via_gateway };
        assert_eq!(store.recognize(&caller).await, Ok(Subject { user: user.into(), revision }));
    }
}

#[tokio::test]
async fn passwords_are_changed_and_bad_ones_are_refused() {
    let mut cluster = with_users(1, quick()).await;
    let store = cluster.store(1);
    let to = |name: &str, password: &str| ChangeAuth::ChangePassword { name: name.into(), password: password.into() };
    for (wrong, error) in [
        (ChangeAuth::UserAdd { name: String::new(), password: Some("x".into()) }, OperationError::UserEmpty),
        (to("alice", ""), OperationError::InvalidAuthManagement),
        (to("alice", &"x".repeat(73)), OperationError::PasswordTooLong),
        (to("nobody", "x"), OperationError::UserNotFound),
    ] {
        assert_eq!(cluster.run(store.change_auth(wrong)).await, refused(error));
    }
    cluster.run(store.change_auth(to("alice", "new"))).await.unwrap();
    assert_eq!(cluster.run(store.authenticate("alice", "alice's".into())).await, refused(OperationError::AuthFailed));
    cluster.run(store.authenticate("alice", "new".into())).await.unwrap();
    let shown = format!("{:?} {:?}", to("alice", "secret"), ChangeAuth::UserAdd { name: "eve".into(), password: None });
    assert_eq!(shown, "ChangePassword(alice) UserAdd(eve)");
}

#[tokio::test]
async fn permissions_hold_for_requests_and_for_proposals() {
    let mut cluster = with_users(3, quick()).await;
    let store = cluster.store(cluster.follower());
    let subject = |user: &str, store: &Store| Subject { user: user.into(), revision: store.reader().auth_status().1 };
    let (alice, bob) = (subject("alice", &store), subject("bob", &store));
    let needs = kontiki_kv::needs_of(&put("k", "v"));
    assert!(cluster.run(store.permit(&alice, &needs)).await.is_ok());
    let denied = cluster.run(store.permit(&bob, &needs)).await.unwrap_err().to_string();
    assert_eq!(denied, "etcdserver: permission denied");
    for (user, expected) in [(&alice, Ok(())), (&bob, refused(OperationError::PermissionDenied))] {
        let acting = store.acting_for(Proposer::User(user.clone()));
        assert_eq!(acting.proposer(), &Proposer::User(user.clone()));
        assert_eq!(cluster.run(acting.propose(put("k", "v"))).await.map(drop), expected);
    }
    // This member does not know yet that bob has got the permission.
    let late = cluster.follower();
    cluster.lives.get_mut(&late).unwrap().cut = true;
    let grant = AuthCommand::UserGrantRole { user: "bob".into(), role: "reader".into() };
    let leader = cluster.store(cluster.leader());
    change(&mut cluster, &leader, grant).await;
    cluster.lives.get_mut(&late).unwrap().cut = false;
    let again = cluster.run(cluster.store(late).permit(&bob, &needs)).await.unwrap_err().to_string();
    assert_eq!(again, "etcdserver: revision of auth store is old", "the client must repeat the request");
    let now = subject("bob", &cluster.store(late));
    assert!(cluster.run(cluster.store(late).permit(&now, &needs)).await.is_ok());
}

#[tokio::test]
async fn a_signed_token_needs_no_entry() {
    let key = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(key.path(), "a secret that all members share, long").unwrap();
    let token = format!("jwt,sign-method=HS256,priv-key={}", key.path().display());
    let mut cluster = with_users(1, AuthOptions { token, ..quick() }).await;
    let store = cluster.store(1);
    let applied = store.reader().applied();
    let (token, revision, term) = cluster.run(store.authenticate("alice", "alice's".into())).await.unwrap();
    assert_eq!((revision, term, store.reader().applied()), (store.reader().revision(), store.status().term, applied));
    assert_eq!(&*store.recognize(&with_token(&token)).await.unwrap().user, "alice");
    let other = TokenText::new("letters.7");
    assert_eq!(store.recognize(&with_token(&other)).await, Err(OperationError::InvalidAuthToken));
}

#[test]
fn options_of_tokens_that_make_no_sense_are_refused_in_words() {
    let mut cluster = Cluster::empty();
    for (token, expected) in [
        ("", "--auth-token=: the token type is missing; use `simple` or `jwt,sign-method=…`"),
        ("magic,a=b", "--auth-token=magic,a=b: unknown token type `magic`; use `simple` or `jwt,…`"),
        ("jwt", "--auth-token=jwt: sign-method is missing"),
    ] {
        let auth = AuthOptions { token: token.into(), ..AuthOptions::default() };
        let error = cluster.start(1, Options { auth, ..options(1, 1) }).unwrap_err();
        assert_eq!(error.to_string(), expected);
    }
    for bcrypt_cost in [3, 4, 31, 32] {
        let auth = AuthOptions { token: "simple".into(), bcrypt_cost, ..AuthOptions::default() };
        cluster.start(1, Options { auth, ..options(1, 1) }).unwrap();
        let shown = format!("{:?}", cluster.store(1).0.auth.passwords);
        let cost = if (4..=31).contains(&bcrypt_cost) { bcrypt_cost } else { 10 };
        assert!(shown.contains(&format!("cost: {cost}")), "{shown}");
        cluster.kill(1);
    }
}
