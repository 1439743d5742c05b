// Every scene reaches the states that its captions describe.
import assert from "node:assert/strict";
import { test } from "node:test";

import { load } from "./modules.js";

const { scenes, EMPTY } = await load("scenes");
const { ScenePlayer } = await load("scene-player");
const { Session } = await load("session");
const { Run } = await load("run");
const { ballotOf, election, isQuorum } = await load("facts");
const { headline, noteOf, timeoutHint } = await load("describe");

/** The view at the end of each step. Watching a step and jumping to it must give the same run. */
async function play(id) {
  const session = new Session(await Run.start(EMPTY));
  const player = new ScenePlayer(scenes.find(scene => scene.id === id), session);
  const views = [];
  for (const place of player.scene.steps.keys()) {
    await player.show(place, true);
    while (session.playing) session.frame(0.1);
    assert.ok(!player.hasDiverged);
    views.push(session.view);
    await player.show(place, false);
    assert.equal(session.view.hash, views[place].hash);
  }
  session.run.end();
  return views;
}

const logs = view => view.members.map(({ core, stored }) => (core ?? stored).log.entries.map(({ term }) => term).join(""));
const leaders = view => view.members.filter(({ core }) => core?.role === "leader").map(({ id, core }) => `n${id}@${core.term}`);
const notes = view => view.members.map(member => noteOf(member, view));
const lastRequest = view => ["value", "outcome", "fault"].map(field => view.operations.at(-1)[field]);

test("a split vote", async () => {
  const [crashed, , split, resolved] = await play("split-vote");
  assert.ok(crashed.members.slice(1).every(({ core }) => core.term === 1 && core.timer));
  assert.equal(split.broken, "none");
  assert.deepEqual(split.members.map(member => ballotOf(split, member)?.granted), [undefined, [2, 3], undefined, undefined, [4, 5]]);
  assert.deepEqual(resolved.reigns.map(({ term }) => term), [1, 3]);
  assert.equal(resolved.events.filter(({ kind, at }) => kind === "timeout" && at > split.now).length, 1);
});

test("forced timeouts are marked while paused, and a hand-made split vote pauses once", async () => {
  const session = new Session(await Run.start(EMPTY));
  await session.start(EMPTY, { play: false });
  for (const id of [1, 3, 5]) session.act(`timeout n${id}`);
  assert.deepEqual(notes(session.view).map(note => note === "Timing out"), [true, false, true, false, true]);
  assert.match(timeoutHint(session.view), /^Press Play to let n1, n3,? and n5 time out/);
  const resume = () => {
    session.play(true);
    for (let frame = 0; frame < 300 && session.playing; frame++) session.frame(0.1);
  };
  resume();
  assert.match(session.pauseReason, /no candidate can get a majority/);
  assert.equal(headline(session.view), "A split vote: nobody can win term 1.");
  assert.deepEqual(notes(session.view), ["Votes: 2 of 5", "Voted for n1", "Votes: 2 of 5", "Voted for n3", "Votes: 1 of 5"]);
  assert.equal(timeoutHint(session.view), "");
  resume();
  assert.match(headline(session.view), /is the leader/);
  session.run.end();
});

test("a timer that expires by itself is not marked as a forced timeout", async () => {
  const run = await Run.start("kontiki playground 1\nseed 1\nmembers 5\nextensions off");
  while (!leaders(run.view).length) assert.ok(!notes(run.seek(60e6, "event")).includes("Timing out"));
  run.end();
});

test("captions do not name an entry by a bare number where the boxes show terms", () => {
  for (const { steps } of scenes.filter(({ shows }) => shows.includes("terms"))) {
    for (const { title, text } of steps) assert.doesNotMatch(`${title} ${text}`, /entry \d/i);
  }
});

test("Figure 7", async () => {
  const [before, elected, checked, steppedBack, repaired] = await play("figure-7");
  const progress = (view, field) => view.members[0].core.followers.map(follower => follower[field]);
  assert.deepEqual(logs(before), ["1114455666", "111445566", "1114", "11144556666", "111445566677", "1114444", "11122233333"]);
  assert.deepEqual(before.members.map(({ core }) => core.log.commit === 0), [false, false, false, true, true, true, true]);
  assert.deepEqual(notes(elected).slice(3, 5), ["Refused n1", "Refused n1"]);
  assert.deepEqual(leaders(elected), ["n1@8"]);
  assert.deepEqual(progress(elected, "next"), Array(6).fill(11));
  assert.deepEqual(progress(elected, "match"), Array(6).fill(0));
  assert.deepEqual(logs(checked).slice(3, 5), Array(2).fill("11144556668"));
  assert.deepEqual(checked.messages.filter(({ agrees }) => agrees === false).map(({ from }) => from).sort(), [2, 3, 6, 7]);
  assert.deepEqual(progress(steppedBack, "next").filter(next => next < 11), [10, 5, 6, 4]);
  assert.ok(steppedBack.members[0].core.followers.some(({ match, next }) => match === 10 && next === 12));
  assert.deepEqual(logs(repaired), Array(7).fill("11144556668"));
  assert.deepEqual(progress(repaired, "match"), Array(6).fill(11));
});

test("Figures 7 and 8 explain the first request that is acknowledged twice", async () => {
  for (const [id, place, follower] of [["figure-7", 2, 5], ["figure-8", 1, 2]]) {
    const views = await play(id);
    const acks = views[place].sent.filter(({ kind, agrees, from, sent }) => kind === "appended" && agrees && from === follower && sent > views[place - 1].now);
    const [matched, stored] = acks.slice(-2).map(({ fields }) => new Map(fields).get("matchIndex"));
    assert.match(scenes.find(scene => scene.id === id).steps[place].text, new RegExp(`acknowledges twice: index ${matched} .* index ${stored} .* on disk`));
  }
});

test("Figure 8", async () => {
  const views = await play("figure-8");
  assert.deepEqual(views.map(view => `${logs(view)} ${leaders(view)}`), [
    "1,1,1,1,1 n3@1",
    "12,12,1,1,1 n1@2",
    "12,12,1,1,13 n5@3",
    "124,12,12,1,13 n1@4",
    "135,135,135,135,135 n5@5",
    "124,124,124,1,13 n1@4",
    "124,124,124,1,13 ",
  ]);
  assert.deepEqual(election(views[2]).votes, [3, 4, 5]);
  assert.ok(views[3].members.every(({ core }) => !core || core.log.commit < 2));
  assert.deepEqual([views[1], views[3]].map(view => view.members[0].core.log.commit), [1, 0]);
  assert.ok(views[3].messages.every(({ kind }) => kind !== "appended"));
  assert.deepEqual(notes(views[6]).slice(1, 4), ["Refused n5", "Refused n5", "Voted for n5"]);
  assert.deepEqual(views[6].members[4].core.votes.refused.sort(), [2, 3]);
  assert.ok(views.every(view => !view.violation));
});

test("two leaders", async () => {
  const [healthy, divided, written, stale, waiting, healed] = await play("two-leaders");
  assert.ok(healthy.members.every(({ core }) => core.state[0][1] === "Oslo"));
  for (const view of [divided, waiting]) assert.deepEqual(leaders(view), ["n1@1", "n4@2"]);
  assert.deepEqual([written, stale, waiting, healed].map(lastRequest),
    [["Lima", "done", null], ["Oslo", "done", "wrong"], [null, "running", null], ["Lima", "done", null]]);
  assert.deepEqual(leaders(healed), ["n4@2"]);
});

test("joint consensus", async () => {
  const [before, switched, lost, , joint, done] = await play("joint-consensus");
  assert.deepEqual(before.members.slice(3).map(({ membership }) => membership), ["learner", "learner"]);
  assert.deepEqual([switched, lost, joint, done].map(lastRequest),
    [["Rome", "done", null], ["Rome", "done", "lost"], ["Rome", "running", null], ["Rome", "done", null]]);
  assert.equal(lost.violation.name, "Leader Completeness");
  assert.deepEqual(election(lost).votes, [1, 2]);
  assert.deepEqual([[3, 4, 5], [1, 2], [2, 3, 4]].map(ids => isQuorum(joint, ids)), [false, false, true]);
  assert.deepEqual(done.electorate, { voters: [1, 2, 3, 4, 5], outgoing: [] });
});

test("under random interventions, Raft stays safe, leaders are shown with a quorum of votes, and runs replay", async () => {
  let state = 1;
  const pick = choices => {
    state = (Math.imul(state, 1664525) + 1013904223) >>> 0;
    return choices[(state >>> 8) % choices.length];
  };
  let leadersSeen = 0;
  for (let seed = 1; seed <= 12; seed++) {
    const run = await Run.start(`kontiki playground 1\nseed ${seed}\nmembers 5\nspares 2\nsnapshot-after 5\nextensions ${seed % 3 ? "off" : "on"}\n0 clients on`);
    for (let step = 0; step < 120; step++) {
      const member = `n${pick(run.view.members).id}`;
      const message = pick(run.view.messages)?.id ?? 0;
      const command = pick([
        `timeout ${member}`, `timeout ${member}`, `delay ${message}`, `delay ${message}`, `drop ${message}`, `crash ${member}`, `start ${member}`,
        "start-all", `partition isolate ${member}`, "heal", "timeouts manual", "timeouts automatic", `member add-learner ${member}`, "promote-learners",
      ]);
      run.ask({ do: "act", run: run.view.run, command }); // some are refused
      const view = run.seek(run.view.now + pick([0, 20e3, 100e3, 600e3]));
      assert.ok(!view.violation && view.checks.every(({ holds }) => holds), `${view.violation?.text}\n${view.recipe}`);
      for (const leader of view.members.filter(({ core }) => core?.role === "leader")) {
        const { granted, electorate } = ballotOf(view, leader);
        assert.ok(isQuorum(view, granted, electorate), view.recipe);
        leadersSeen++;
      }
    }
    const replay = await Run.start(run.view.recipe);
    assert.equal(replay.seek(run.view.now).hash, run.view.hash);
    for (const one of [run, replay]) one.end();
  }
  assert.ok(leadersSeen > 500);
});
