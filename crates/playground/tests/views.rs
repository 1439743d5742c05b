//! What the page is told about a run is so: about disks, messages, promises, rules and ranges.

#[path = "../../../testing/effort.rs"]
mod effort;

use kontiki_playground::Playground;
use kontiki_world::Random;
use serde_json::{Value, json};

/// One run, asked as the page asks it.
struct Page {
    playground: Playground,
    view: Value,
}

impl Page {
    fn start(lines: &str) -> Page {
        let mut page = Page { playground: Playground::default(), view: Value::Null };
        let recipe = format!("kontiki playground 1\n{}", lines.replace("; ", "\n"));
        page.view = page.ask(json!({ "do": "start", "recipe": recipe }));
        assert_eq!(page.view["error"], Value::Null);
        page
    }

    fn ask(&mut self, mut request: Value) -> Value {
        request["run"] = json!(1);
        serde_json::from_str(&self.playground.answer(&request.to_string())).expect("JSON")
    }

    fn go(&mut self, millis: u64) -> &Value {
        let to = self.view["now"].as_u64().expect("a time") + 1_000 * millis;
        self.view = self.ask(json!({ "do": "seek", "to": to }));
        &self.view
    }

    /// Returns the error, if there is one.
    fn act(&mut self, command: &str) -> Option<String> {
        let answer = self.ask(json!({ "do": "act", "command": command }));
        let error = answer["error"].as_str().map(str::to_owned);
        if error.is_none() {
            self.view = answer;
        }
        error
    }
}

fn all(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().expect("a list").iter()
}

#[test]
fn a_member_starts_with_the_log_that_was_shown_while_it_was_down() {
    let mut with_entries = 0;
    let seeds = effort::size(6, 20);
    for seed in 0..seeds {
        let (mut page, mut random) = (Page::start(&format!("seed {seed}; 2 clients on")), Random::new(seed));
        for _ in 0..6 {
            page.go(1_000 + random.below(2_000));
            let place = random.below(3) as usize;
            page.act(&format!("write n{} city Oslo", place + 1));
            page.go(random.below(150));
            page.act(&format!("{} n{}", if random.one_in(3) { "kill" } else { "crash" }, place + 1));
            let stored = page.go(100)["members"][place]["stored"].clone();
            page.act(&format!("start n{}", place + 1));
            let core = &page.view["members"][place]["core"];
            if stored.is_null() {
                assert_eq!((&core["term"], &core["log"]["last"]), (&json!(0), &json!(0)), "seed {seed}");
                continue;
            }
            assert_eq!((&stored["term"], &stored["votedFor"]), (&core["term"], &core["votedFor"]), "seed {seed}");
            // A start may compact what its snapshot already has.
            let kept = all(&stored["log"]["entries"])
                .filter(|entry| entry["index"].as_u64() > core["log"]["snapshot"]["index"].as_u64());
            assert!(kept.eq(all(&core["log"]["entries"])), "seed {seed}: {stored} and {core}");
            with_entries += all(&core["log"]["entries"]).count().min(1);
        }
        // Looking at disks changes nothing.
        let recipe = page.view["recipe"].as_str().expect("a recipe").parse().expect("a recipe");
        let mut unseen = kontiki_playground::Run::new(recipe).expect("a run");
        unseen.seek(std::time::Duration::from_micros(page.view["now"].as_u64().expect("a time")), None).expect("a run");
        assert_eq!(page.view["hash"], unseen.hash(), "seed {seed}");
    }
    assert!(with_entries as u64 > 3 * seeds, "{with_entries}");
}

#[test]
fn the_verdict_on_a_request_is_the_one_in_its_reply() {
    const REASONS: [&str; 5] = ["leader", "log", "previous", "term", "vote"];
    let mut failures = std::collections::BTreeSet::new();
    for seed in 0..30 {
        if failures.len() == REASONS.len() && !effort::is_thorough() {
            break;
        }
        let (mut page, mut random) =
            (Page::start(&format!("seed {seed}; pre-vote off; 2 clients on")), Random::new(seed));
        for _ in 0..150 {
            let id = 1 + random.below(3);
            let faults =
                [format!("crash n{id}"), format!("partition isolate n{id}"), "start-all".into(), "heal".into()];
            if random.one_in(6) {
                page.act(&faults[random.below(4) as usize]);
            }
            let sent: Vec<&Value> = all(&page.go(200)["sent"]).collect();
            for (place, reply) in
                sent.iter().enumerate().filter(|(_, one)| one["kind"] == "vote" || one["kind"] == "appended")
            {
                let kind = if reply["kind"] == "vote" { "request-vote" } else { "append" };
                let asked =
                    sent[..place].iter().filter(|one| (&one["from"], &one["to"]) == (&reply["to"], &reply["from"]));
                let verdicts: Vec<&Value> = asked
                    .filter(|one| one["kind"] == kind)
                    .map(|one| &one["verdict"])
                    .filter(|verdict| !verdict.is_null())
                    .collect();
                // Older requests are no longer in the view, and a heartbeat, too, can make a follower say what it has.
                if place >= 20 && !verdicts.is_empty() && (reply["kind"] == "vote" || reply["agrees"] == false) {
                    assert!(
                        verdicts.iter().any(|verdict| reply["agrees"] == verdict["failed"].is_null()),
                        "seed {seed}: {reply}"
                    );
                }
            }
            assert!(sent.iter().all(|one| one["fate"] == "arrived" || one["verdict"].is_null()), "seed {seed}");
            failures.extend(sent.iter().filter_map(|one| one["verdict"]["failed"].as_str().map(str::to_owned)));
        }
    }
    assert_eq!(Vec::from_iter(failures), REASONS);
}

#[test]
fn a_member_that_asks_again_and_again_does_not_flood_the_events() {
    let cuts =
        ["n1 n3", "n1 n4", "n2 n3", "n2 n4", "n3 n1", "n3 n2", "n4 n1", "n4 n2"].map(|link| format!("4 cut {link}"));
    let mut page = Page::start(&format!("seed 4; members 4; {}", cuts.join("; ")));
    let events: Vec<&Value> =
        all(&page.go(8_000)["events"]).filter(|event| event["at"].as_u64() > Some(4_000_000)).collect();
    assert!(events.iter().any(|event| event["kind"] == "suspects"), "the situation");
    assert!(events.len() < 30, "{}", events.len());
    assert!(events.iter().all(|event| !event["text"].to_string().contains(" 0.")), "{events:?}");
}

#[test]
fn copies_without_consensus_give_an_old_answer() {
    let mut page =
        Page::start("rule consensus; 1 write n1 city Oslo; 1 write n2 city Oslo; 2 write n2 city Lima; 3 read n1 city");
    let read = all(&page.go(4_000)["operations"]).last().expect("the read");
    assert_eq!((&read["value"], &read["fault"]), (&json!("Oslo"), &json!("wrong")));
}

#[test]
fn a_range_splits_with_its_keys_and_both_halves_survive_a_crash_of_all() {
    for seed in 0..10 {
        let mut page = Page::start(&format!("seed {seed}; members 5; groups 4; ranges on"));
        page.go(5_000);
        for city in ["Bern", "Nice", "Oslo", "Rome"] {
            assert_eq!(page.act(&format!("write n1 {city} 1")), None);
        }
        page.go(1_000);
        assert_eq!(page.act("write n2 !split Oslo"), None);
        // It follows the split in the log of the old range, which must not take it any more.
        assert_eq!(page.act("write n2 Riga 1"), None);
        let late = all(&page.go(5_000)["operations"]).last().expect("the write")["outcome"].clone();
        assert_eq!(late, "refused", "seed {seed}");
        assert!(page.act("write n2 !split Rome").is_some_and(|error| error.contains("only once")));
        assert!(page.act("wipe n2").is_some());
        assert_eq!(page.act("write n5 Oslo 2"), None);
        page.go(1_000);
        page.act("crash-all");
        page.act("start-all");
        page.go(12_000);
        for city in ["Nice", "Oslo", "Rome", "Riga"] {
            page.act(&format!("read n1 {city}"));
        }
        let view = page.go(1_000);
        let reads: Vec<&Value> = all(&view["operations"])
            .filter(|one| one["kind"] == "read" && one["outcome"] == "done")
            .map(|one| &one["value"])
            .collect();
        assert_eq!(json!(reads), json!(["1", "2", "1", null]), "seed {seed}");
        let keys = |range: &Value| {
            json!([range["first"], all(&range["replicas"]).map(|one| &one["keys"]).collect::<Vec<_>>()])
        };
        assert_eq!(keys(&view["groups"][2]["range"]), json!(["N", vec![["Nice"]; 3]]));
        assert_eq!(keys(&view["groups"][3]["range"]), json!(["Oslo", vec![["Oslo", "Rome"]; 3]]));
        assert!(all(&view["checks"]).all(|check| check["holds"] == true) && view["violation"].is_null(), "seed {seed}");
    }
}

#[test]
fn a_majority_keeps_its_disks() {
    let mut page = Page::start("seed 4; 4 partition isolate n3; 4 write leader city Oslo");
    page.go(4_500);
    assert_eq!(page.act("wipe n2"), None);
    assert!(all(&page.view["members"]).map(|member| &member["disk"]["lost"]).eq(&[false, true, false]));
    assert!(page.act("wipe n1").is_some_and(|error| error.contains("recovered from a backup")));

    let mut link = Page::start("seed 4; 4 write leader city Oslo; 5 wipe n2; 5 wipe n1");
    assert!(!link.go(6_000)["members"][0]["core"].is_null(), "not by a recipe either");
}
