// Takes the lessons as a reader would, without a browser.
import assert from "node:assert/strict";

import { load } from "./modules.js";

const [{ lessons }, { Course, candidates }, { Session }, { Run }] = await Promise.all(["lessons", "course", "session", "run"].map(load));

/** Does what a step asks for, up to its result. `choose` takes one of the members that an instruction allows. */
export async function take(course, { choose = all => all[0], frame = () => 0.1 } = {}) {
  const { session } = course;
  session.stretch = 1;
  while (course.phase !== "result") {
    assert.notEqual(course.phase, "missed", `step ${course.place + 1} of ${course.lesson.id}:\n${session.view.recipe}`);
    const { todo } = course;
    if (course.phase === "ask") course.predict(0);
    else if (course.phase === "run") session.frame(frame());
    else if (course.step.free) course.finish();
    else if (!todo) course.go();
    else assert.equal(await course.move({ kind: todo.kind, at: choose(candidates(session.view, todo)) }), "");
  }
}

/** Calls `use` after the beginning of each step of each lesson. */
export async function eachStep(use) {
  const session = new Session(await Run.start("kontiki playground 1"));
  for (const lesson of lessons) {
    const course = new Course(lesson, session);
    for (const place of lesson.steps.keys()) {
      await course.begin(place);
      await use(course, `${lesson.id} ${place + 1}`);
    }
  }
  session.run.end();
}
