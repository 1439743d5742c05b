//! Look-ups against name servers of the test's own, on loopback.

use std::io::{Read as _, Write as _};
use std::net::{SocketAddr, TcpListener, UdpSocket};
use std::sync::Arc;
use std::time::Duration;

use kontiki_sync::Mutex;

use proptest::prelude::*;
use simple_dns::rdata::{A, CNAME, RData, SRV};
use simple_dns::{CLASS, Name, Packet, PacketFlag, RCODE, ResourceRecord};

use super::*;

const BLUE: &str = "_etcd-server._tcp.example.org";

/// A name server on one port, for UDP and TCP, and the questions that came.
struct NameServer {
    address: SocketAddr,
    asked: Arc<Mutex<Vec<String>>>,
}

/// How a question came.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Way {
    Udp,
    Tcp,
}

impl NameServer {
    /// Answers each question with the messages that `reply` returns.
    fn start(reply: impl Fn(&Packet<'_>, Way) -> Vec<Vec<u8>> + Send + Sync + 'static) -> NameServer {
        // A port that is free for TCP may be taken for UDP by somebody else.
        let (listener, socket) = (0..100)
            .find_map(|_| {
                let listener = TcpListener::bind("127.0.0.1:0").unwrap();
                let socket = UdpSocket::bind(listener.local_addr().unwrap()).ok()?;
                Some((listener, socket))
            })
            .unwrap();
        let server = NameServer { address: socket.local_addr().unwrap(), asked: Arc::default() };
        let reply = Arc::new(reply);
        let answer = {
            let (asked, reply) = (Arc::clone(&server.asked), Arc::clone(&reply));
            move |bytes: &[u8], way: Way| {
                let question = Packet::parse(bytes).unwrap();
                let prefix = if way == Way::Tcp { "tcp " } else { "" };
                asked.lock().push(format!("{prefix}{}", question.questions[0].qname));
                reply(&question, way)
            }
        };
        let over_tcp = answer.clone();
        std::thread::spawn(move || {
            let mut buffer = [0; 4096];
            while let Ok((length, client)) = socket.recv_from(&mut buffer) {
                for message in answer(&buffer[..length], Way::Udp) {
                    socket.send_to(&message, client).unwrap();
                }
            }
        });
        std::thread::spawn(move || {
            while let Ok((mut stream, _)) = listener.accept() {
                let mut length = [0; 2];
                stream.read_exact(&mut length).unwrap();
                let mut question = vec![0; usize::from(u16::from_be_bytes(length))];
                stream.read_exact(&mut question).unwrap();
                for message in over_tcp(&question, Way::Tcp) {
                    stream.write_all(&(message.len() as u16).to_be_bytes()).unwrap();
                    stream.write_all(&message).unwrap();
                }
            }
        });
        server
    }

    /// Knows records for `BLUE`, and that there are no others.
    fn of_blue(records: &'static [(u16, u16, u16, &'static str)]) -> NameServer {
        NameServer::start(move |question, _| vec![blue(question, records)])
    }

    /// Answers every question with an error.
    fn failing(code: RCODE) -> NameServer {
        NameServer::start(move |question, _| {
            let mut answer = reply(question);
            *answer.rcode_mut() = code;
            vec![answer.build_bytes_vec().unwrap()]
        })
    }

    fn asked(&self) -> Vec<String> {
        self.asked.lock().clone()
    }
}

fn reply<'q>(question: &Packet<'q>) -> Packet<'q> {
    let mut answer = Packet::new_reply(question.id());
    answer.set_flags(PacketFlag::RECURSION_AVAILABLE);
    answer.questions = question.questions.clone();
    answer
}

fn service_record(
    owner: &'static str,
    (priority, weight, port, host): (u16, u16, u16, &'static str),
) -> ResourceRecord<'static> {
    let data = SRV { priority, weight, port, target: Name::new(host).unwrap() };
    ResourceRecord::new(Name::new(owner).unwrap(), CLASS::IN, 1, RData::SRV(data))
}

/// The answer of a server that knows nothing but records for `BLUE`.
fn blue(question: &Packet<'_>, records: &[(u16, u16, u16, &'static str)]) -> Vec<u8> {
    let mut answer = reply(question);
    if question.questions[0].qname == Name::new(BLUE).unwrap() {
        answer.answers.extend(records.iter().map(|record| service_record(BLUE, *record)));
    } else {
        *answer.rcode_mut() = RCODE::NameError;
    }
    answer.build_bytes_vec_compressed().unwrap()
}

/// Asks these servers, with enough time for a busy machine.
fn resolver(servers: &[&NameServer]) -> Resolver {
    Resolver {
        servers: servers.iter().map(|server| server.address).collect(),
        search: Vec::new(),
        ndots: 1,
        attempts: 2,
        timeout: Duration::from_secs(30),
        tcp_only: false,
        rotate: false,
    }
}

async fn found(resolver: &Resolver, domain: &str) -> Vec<String> {
    let places = ask(resolver, "etcd-server", domain).await.unwrap();
    places.iter().map(|place| format!("{}:{}", place.host, place.port)).collect()
}

#[tokio::test]
async fn records_are_found_in_the_order_of_their_priority() {
    let server =
        NameServer::of_blue(&[(1, 0, 2382, "c.example.org"), (0, 0, 2380, "A.example.org"), (0, 0, 2381, "b")]);
    for domain in ["example.org", "example.org.", "EXAMPLE.org"] {
        assert_eq!(found(&resolver(&[&server]), domain).await, ["a.example.org:2380", "b:2381", "c.example.org:2382"]);
    }
}

#[test]
fn among_equal_priorities_the_weight_decides_how_likely_a_place_is_first() {
    let record = |priority, weight, port| Record { priority, weight, port, host: "a".into() };
    let records = vec![record(1, 0, 5), record(0, 10, 1), record(0, 0, 2), record(0, 30, 3)];
    let order = |numbers: &[u32]| {
        let mut numbers = numbers.iter().copied();
        let mut totals = Vec::new();
        let places = arrange(records.clone(), |below| {
            totals.push(below);
            numbers.next().unwrap()
        });
        (places.iter().map(|place| place.port).collect::<Vec<_>>(), totals)
    };
    assert_eq!(order(&[0, 0]), (vec![1, 3, 2, 5], vec![40, 30]));
    assert_eq!(order(&[9, 29]), (vec![1, 3, 2, 5], vec![40, 30]));
    assert_eq!(order(&[10, 9]), (vec![3, 1, 2, 5], vec![40, 10]));
    assert_eq!(order(&[39, 0]), (vec![3, 1, 2, 5], vec![40, 10]));
}

#[tokio::test]
async fn an_error_contains_the_name_of_the_missing_record() {
    let server = NameServer::of_blue(&[(0, 0, 0, ".")]);
    let resolver = resolver(&[&server]);
    let missing = ask(&resolver, &service("etcd-server", "blue"), "example.org").await.unwrap_err();
    assert_eq!(missing, "_etcd-server-blue._tcp.example.org: no such SRV record");
    let withdrawn = ask(&resolver, "etcd-server", "example.org").await.unwrap_err();
    assert_eq!(withdrawn, "_etcd-server._tcp.example.org: the SRV records list no usable host for this service");
    let before = server.asked().len();
    for nonsense in ["no..name", "a b", "-a.org", "ex\u{e4}mple.org", &"a".repeat(64), &"a.".repeat(130)] {
        let problem = ask(&resolver, "etcd-server", nonsense).await.unwrap_err();
        assert!(problem.contains(nonsense) && problem.contains("not a valid domain name"), "{problem}");
    }
    assert_eq!(server.asked().len(), before, "nonsense is not sent to a name server");
}

#[tokio::test]
async fn a_short_name_is_completed_by_the_search_domains() {
    let server = NameServer::of_blue(&[(0, 0, 2380, "a")]);
    let mut resolver = resolver(&[&server]);
    resolver.search = vec!["example.com".into(), "org.".into()];
    assert_eq!(found(&resolver, "example").await, ["a:2380"]);
    let tried = ["_etcd-server._tcp.example", "_etcd-server._tcp.example.example.com", BLUE];
    assert_eq!(server.asked(), tried);

    resolver.ndots = 5; // as in the pods of Kubernetes: few dots, so that the search domains come first
    assert_eq!(found(&resolver, "example").await, ["a:2380"]);
    assert_eq!(server.asked()[3..], tried[1..]);
    assert!(ask(&resolver, "etcd-server", "example.").await.is_err(), "a dot at the end makes a name complete");
    assert_eq!(server.asked()[5..], tried[..1]);
}

#[tokio::test]
async fn an_alias_leads_to_the_records_of_another_name() {
    let server = NameServer::start(|question, _| {
        let mut answer = reply(question);
        let alias = RData::CNAME(CNAME(Name::new("_etcd-server._tcp.other.org").unwrap()));
        answer.answers.push(ResourceRecord::new(Name::new(BLUE).unwrap(), CLASS::IN, 1, alias));
        answer.answers.push(service_record("_etcd-server._tcp.other.org", (0, 0, 2380, "a.other.org")));
        vec![answer.build_bytes_vec_compressed().unwrap()]
    });
    assert_eq!(found(&resolver(&[&server]), "example.org").await, ["a.other.org:2380"]);
}

#[tokio::test]
async fn an_answer_that_is_too_long_for_udp_comes_over_tcp() {
    let server = NameServer::start(|question, way| {
        let mut whole = blue(question, &[(0, 0, 2380, "a"), (0, 0, 2381, "b")]);
        if way == Way::Udp {
            whole[2] |= 2; // the flag TC
            whole.truncate(whole.len() - 3);
        }
        vec![whole]
    });
    assert_eq!(found(&resolver(&[&server]), "example.org").await, ["a:2380", "b:2381"]);
    assert_eq!(server.asked(), [BLUE.to_owned(), format!("tcp {BLUE}")]);
    let only_tcp = Resolver { tcp_only: true, ..resolver(&[&server]) };
    assert_eq!(found(&only_tcp, "example.org").await, ["a:2380", "b:2381"]);
    assert_eq!(server.asked()[2..], [format!("tcp {BLUE}")]);
}

#[tokio::test]
async fn answers_to_other_questions_do_not_count() {
    let server = NameServer::start(|question, _| {
        let forged = blue(question, &[(0, 0, 6666, "forged")]);
        let mut other_id = forged.clone();
        other_id[1] ^= 1;
        let mut no_answer = forged.clone();
        no_answer[2] &= 0x7f; // the flag QR
        let mut other_name = forged.clone();
        other_name[13] ^= 1; // the first letter of the question's name
        vec![other_id, no_answer, other_name, vec![1, 2, 3], blue(question, &[(0, 0, 2380, "a")])]
    });
    assert_eq!(found(&resolver(&[&server]), "example.org").await, ["a:2380"]);
}

#[tokio::test]
async fn a_server_that_cannot_answer_is_followed_by_the_next() {
    let good = NameServer::of_blue(&[(0, 0, 2380, "a")]);
    let silent = NameServer::start(|_, _| Vec::new());
    let lame = NameServer::start(|question, _| {
        let mut answer = reply(question);
        answer.remove_flags(PacketFlag::RECURSION_AVAILABLE);
        vec![answer.build_bytes_vec().unwrap()]
    });
    let garbled = NameServer::start(|question, _| vec![blue(question, &[(0, 0, 2380, "a")])[..40].to_vec()]);
    for bad in [&NameServer::failing(RCODE::ServerFailure), &NameServer::failing(RCODE::Refused), &lame, &garbled] {
        assert_eq!(found(&resolver(&[bad, &good]), "example.org").await, ["a:2380"]);
        assert_eq!(bad.asked().len(), 1);
    }
    let mut impatient = resolver(&[&silent, &good]);
    impatient.timeout = Duration::from_millis(300);
    assert_eq!(found(&impatient, "example.org").await, ["a:2380"]);
}

#[tokio::test]
async fn each_server_is_asked_as_often_as_the_settings_say_and_the_last_problem_is_reported() {
    let (refusing, failing) = (NameServer::failing(RCODE::Refused), NameServer::failing(RCODE::ServerFailure));
    let mut resolver = resolver(&[&refusing, &failing]);
    resolver.attempts = 3;
    resolver.search = vec!["example.com".into()];
    let problem = ask(&resolver, "etcd-server", "example.org").await.unwrap_err();
    assert_eq!(problem, format!("{BLUE}: the name server {} failed to resolve the name (SERVFAIL)", failing.address));
    assert_eq!((refusing.asked().len(), failing.asked().len()), (6, 6));
}

#[test]
fn the_settings_of_the_system_are_read_as_they_are_found() {
    let text = b"# a comment \xff\nnameserver 10.0.0.10 # another\nnameserver nonsense\n\tnameserver\t::1\nnameserver 10.0.0.11\n\
        nameserver 10.0.0.12\ndomain old.org\nsearch default.svc.cluster.local svc.cluster.local .\nunknown line\n\
        options ndots:5 timeout:x attempts:0 unknown:1 use-vc rotate\n";
    let resolver = Resolver::from_settings(text);
    let servers: Vec<String> = resolver.servers.iter().map(ToString::to_string).collect();
    assert_eq!(servers, ["10.0.0.10:53", "[::1]:53", "10.0.0.11:53"]);
    assert_eq!((resolver.ndots, resolver.attempts, resolver.timeout), (5, 1, Duration::from_secs(5)));
    assert!(resolver.tcp_only && resolver.rotate);
    assert_eq!(
        resolver.variants("_x._tcp.etcd"),
        ["_x._tcp.etcd.default.svc.cluster.local.", "_x._tcp.etcd.svc.cluster.local.", "_x._tcp.etcd."]
    );
    let without_a_file = Resolver::from_settings(b"");
    assert_eq!(without_a_file.servers, ["127.0.0.1:53".parse().unwrap(), "[::1]:53".parse().unwrap()]);
    assert_eq!((without_a_file.ndots, without_a_file.attempts), (1, 2));
}

/// A whole answer, compressed as name servers do it, with records that do not matter before and after those that do.
fn long_answer() -> Vec<u8> {
    let question = message::question(7, BLUE);
    let mut answer = reply(&Packet::parse(&question).unwrap());
    let address = ResourceRecord::new(Name::new("a.example.org").unwrap(), CLASS::IN, 1, RData::A(A { address: 1 }));
    answer.answers = vec![address.clone(), service_record(BLUE, (1, 2, 3, "a.example.org")), address.clone()];
    answer.additional_records = vec![address];
    answer.build_bytes_vec_compressed().unwrap()
}

#[test]
fn a_question_asks_for_service_records_and_takes_long_answers() {
    let question = message::question(0x1234, "_a._tcp.example.org.");
    let read = Packet::parse(&question).unwrap();
    assert_eq!((read.id(), read.questions.len()), (0x1234, 1));
    assert_eq!(read.questions[0].qname.to_string(), "_a._tcp.example.org");
    assert_eq!(read.questions[0].qtype, simple_dns::QTYPE::TYPE(simple_dns::TYPE::SRV));
    assert!(read.has_flags(PacketFlag::RECURSION_DESIRED) && !read.has_flags(PacketFlag::RESPONSE));
    assert_eq!(read.opt().unwrap().udp_packet_size, 1232);
}

#[test]
fn names_that_lead_in_a_circle_are_refused() {
    let answer = long_answer();
    let body = message::Body::read;
    let record = Record { priority: 1, weight: 2, port: 3, host: "a.example.org".into() };
    assert_eq!(body(&answer), Some(message::Body { name: BLUE.into(), records: vec![record] }));
    let mut circle = answer.clone();
    circle[12..14].copy_from_slice(&[0xc0, 12]);
    assert_eq!(body(&circle), None);
}

proptest! {
    #[test]
    fn no_message_is_too_strange_to_be_read(changes in prop::collection::vec((0_usize..200, any::<u8>()), 0..8), end in 0_usize..200) {
        let mut message = long_answer();
        for (place, byte) in changes {
            let length = message.len();
            message[place % length] = byte;
        }
        message.truncate(end);
        if message::Header::read(&message).is_some() {
            for record in message::Body::read(&message).map(|body| body.records).unwrap_or_default() {
                prop_assert!(record.host.chars().count() <= 255);
            }
        }
    }
}
