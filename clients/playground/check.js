// Uses the playground in a browser, as people do: takes its lessons, goes back in time, and passes runs on.
//
//     npm ci && node check.js ../../target/debug/kontiki [PART…]
//
// CHROMIUM is the browser, if it is not at /usr/bin/chromium. The program `examples/session` must be beside `kontiki`: `cargo test`
// builds it, and it gives the hashes that the page must have, too. SCREENSHOTS=DIR saves a picture of every moment of every
// lesson and scene.
import assert from 'node:assert/strict';
import path from 'node:path';
import { chromium } from 'playwright-core';
import { firstView, frames } from './figures.js';
import { byKeys, byMouse } from './hands.js';
import { byHand, embedded, emptyCluster, everyPresentedLesson, everyScene, messages, navigation, phoneCards, popovers, presentedEntries, presentedLesson, termLabels } from './lecture.js';
import { takeLessons } from './lesson.js';
import { logs } from './logs.js';
import { DESK, Page, PHONE } from './page.js';
import { plainFiles, playground } from './programs.js';
import { everyMenu, keyboard } from './readers.js';
import { begin, brokenLinks, fork, links, markup, places, reasons, releasedLinks, timeLine, violation } from './runs.js';

/** How long everything may take together, in seconds. */
const LIMIT = process.env.SCREENSHOTS ? 2000 : 1180;

/** A part that uses a page, and may open others. */
const onPage = (use, screen) => async (browser, address) => {
  const open = link => Page.open(browser, link, screen);
  const page = await open(address);
  try {
    await use(page, open);
  } catch (error) {
    error.page = page;
    throw error;
  }
  await page.close();
};

const pictures = process.env.SCREENSHOTS;

/** All lessons, on one kind of screen. axe-core looks at each result, which has all that its step shows. */
const lessons = (press, viewport, colorScheme) => onPage(page => takeLessons(page, press, async (name, phase) => {
  if (pictures) await page.tab.screenshot({ path: path.join(pictures, `${viewport.width}-${colorScheme}`, `${name}.png`), animations: 'disabled' });
  if (pictures || phase === 'What happened' || name.includes('lesson-1-')) assert.deepEqual(await page.flaws(), [], name);
}), { viewport, colorScheme });

const PROJECTOR = { width: 1920, height: 1080 };

const scenes = viewport => onPage(page => everyScene(page, async name => {
  if (pictures) await page.tab.screenshot({ path: path.join(pictures, `scenes-${viewport.width}`, `${name}.png`), animations: 'disabled' });
}), { viewport });

const presentedLessons = (query, viewport) => onPage(page => everyPresentedLesson(page, query, async name => {
  if (pictures) await page.tab.screenshot({ path: path.join(pictures, `${query}-${viewport.width}`, `${name}.png`), animations: 'disabled' });
}), { viewport });

const parts = {
  'first view': firstView,
  frames,
  'lessons by mouse': lessons(byMouse, DESK, 'light'),
  'lessons by keys': lessons(byKeys, PHONE, 'dark'),
  ...(pictures && { 'lessons in the dark': lessons(byKeys, DESK, 'dark'), 'lessons on a phone': lessons(byMouse, PHONE, 'light') }),
  'scenes on a projector': scenes(PROJECTOR),
  'scenes on a phone': scenes(PHONE),
  'Figure 8 and a split vote by hand': onPage(byHand),
  'dropped and delayed messages': onPage(messages),
  'terms in labels': onPage(termLabels),
  clicker: onPage(presentedLesson, { viewport: PROJECTOR }),
  'presented lessons': presentedLessons('present', { width: 1280, height: 720 }),
  'presented entries': onPage(presentedEntries, { viewport: { width: 1366, height: 768 } }),
  'embedded lessons': presentedLessons('embed', { width: 960, height: 600 }),
  'presented entries in a small frame': onPage(presentedEntries, { viewport: { width: 960, height: 600 } }),
  'empty cluster': onPage(emptyCluster, { viewport: PROJECTOR }),
  'cards on a phone': onPage(phoneCards, { viewport: PHONE }),
  embedded: onPage(embedded),
  navigation: onPage(navigation),
  popovers: onPage(popovers),
  'logs of random runs': onPage(logs),
  'places in lessons': onPage(places),
  'time line': onPage(timeLine),
  violation: onPage(violation),
  'released links': onPage(releasedLinks),
  'fork of time': onPage(fork),
  'shared links': onPage(links),
  'broken links': onPage(brokenLinks),
  'markup is text': onPage(markup),
  reasons: onPage(reasons),
  keyboard: onPage(keyboard),
  'every menu': onPage(everyMenu),
  'plain files': async browser => onPage(begin)(browser, await plainFiles()),
};

let current = 'the start';

async function main() {
  const chosen = process.argv.slice(3);
  const browser = await chromium.launch({ executablePath: process.env.CHROMIUM ?? '/usr/bin/chromium' });
  const address = await playground();
  const failed = [];
  for (const [name, part] of Object.entries(parts)) {
    if (chosen.length && !chosen.some(word => name.includes(word))) continue;
    current = name;
    const began = Date.now();
    try {
      await part(browser, address);
      console.log(`${name}: ok, ${((Date.now() - began) / 1000).toFixed(1)} s`);
    } catch (error) {
      failed.push(name);
      console.error(`${name}: FAILED\n${error.stack}`);
      if (error.page) console.error(`The page shows:\n${await error.page.shown()}`);
    }
  }
  await browser.close();
  if (failed.length) throw new Error(`failed: ${failed.join(', ')}`);
}

function end(error) {
  if (error) console.error(error.message);
  process.exit(error ? 1 : 0);
}

setTimeout(() => end(new Error(`${current}: not done, although ${LIMIT} s have passed since the start`)), 1000 * LIMIT);
main().then(() => end(), end);
