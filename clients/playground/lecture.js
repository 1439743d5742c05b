// What a teacher does in front of a class: builds scenes with the mouse, steps with a clicker, and embeds the page.
import assert from 'node:assert/strict';
import { once } from 'node:events';
import http from 'node:http';
import { byMouse } from './hands.js';

const base = page => new URL('./', page.tab.url()).href;
const time = page => page.tab.getByRole('slider').getAttribute('aria-valuetext');
const roles = page => page.tab.locator('.side:not(.other) .node .role').allTextContents();

/** The terms of each member's entries. */
const logs = ({ tab }) => tab.locator('.side:not(.other) .lane:has(.member)').evaluateAll(rows =>
  rows.map(row => [...row.querySelectorAll('.cells small')].map(term => term.textContent.replace('term ', '')).join('')).join(' '));

async function openEmpty(page) {
  await page.button('Scenes').click();
  await page.tab.getByRole('link', { name: 'Build your own' }).click();
  await page.tab.getByText('Press Time out at one or more members').waitFor();
}

/** Returns a function that clicks buttons, talks for a while after each, and fails beyond a number of clicks. */
function clicker(page, clicksMax, seconds) {
  let clicks = 0;
  return async (...names) => {
    for (const name of names) {
      assert.ok(++clicks <= clicksMax);
      await byMouse(page, page.button(name));
      await page.pass(seconds);
    }
  };
}

/** The clicks that docs/getting-started/playground.md lists. None of them depends on timing. */
export async function byHand(page) {
  await openEmpty(page);
  const click = clicker(page, 15, 12);
  await click('Time out at n1', 'Play', 'Partition between n2 and n3', 'Write at n1');
  assert.equal(await logs(page), '11 11 1 1 1');
  await click('Crash at n1', 'Time out at n5');
  assert.equal(await logs(page), '11 11 1 1 12');
  await click('Crash at n5', 'Heal between n2 and n3', 'Restart at n1', 'Time out at n1', 'Play');
  assert.equal(await logs(page), '113 113 11 11 12');
  await click('Crash at n1', 'Restart at n5', 'Time out at n5', 'Play');
  assert.match(await logs(page), /^113( 124?){4}$/);

  await openEmpty(page);
  const split = clicker(page, 4, 12);
  await split('Time out at n1', 'Time out at n3', 'Time out at n5');
  assert.deepEqual(await roles(page), ['Timing out', 'Follower', 'Timing out', 'Follower', 'Timing out']);
  assert.equal(await page.tab.locator('.member[data-timing-out]').count(), 3);
  await page.tab.getByText('Press Play to let').waitFor();
  await split('Play');
  await page.tab.getByRole('heading', { name: 'split vote' }).waitFor();
  assert.deepEqual((await roles(page)).filter(role => role.startsWith('Candidate')).sort(), ['Candidate, 1 vote', 'Candidate, 2 votes', 'Candidate, 2 votes']);
}

/** Drops one RequestVote and delays another, on the ring. */
export async function messages(page) {
  await openEmpty(page);
  await page.button('Time out at n1').click();
  await page.type('go 0.055');
  const flying = page.tab.locator('.ring .message');
  assert.equal(await flying.count(), 4);
  for (const action of ['Drop', 'Delay 1 s']) {
    await byMouse(page, flying.first());
    await byMouse(page, page.button(action));
    await page.tab.locator('.popover').waitFor({ state: 'detached' });
  }
  assert.equal(await flying.count(), 3);
  await page.type('go 0.1');
  assert.equal((await roles(page)).filter(role => role === 'Voted for n1').length, 2);
  await page.type('go 1');
  assert.equal(await flying.filter({ hasText: 'vote?' }).count(), 1);
}

/** Runs in the browser: the parts of a presentation that need scrolling. */
const overflowing = () => [...document.querySelectorAll('#cluster, #guide')].filter(own => own.scrollHeight > own.clientHeight || own.scrollWidth > own.clientWidth)
  .map(own => `${own.id} by ${own.scrollWidth - own.clientWidth}×${own.scrollHeight - own.clientHeight}`);

/** Runs in the browser: the entries whose text does not fit their cell. */
const clippedEntries = () => [...document.querySelectorAll('.cells .cell > *')].filter(own => own.scrollWidth > own.clientWidth).map(own => own.parentElement.ariaLabel);

/** Runs in the browser: the labels on the ring that cover a member or another label. All of these shapes have round ends. */
function coveringLabels() {
  const shapes = [...document.querySelectorAll('.ring :is(.disc, rect.body)')].map(own => {
    const { x, y, width, height } = own.getBoundingClientRect();
    return { x: x + width / 2, y: y + height / 2, flat: (width - height) / 2, radius: height / 2, text: own.parentElement.querySelector('text').textContent };
  });
  return shapes.flatMap((one, place) => shapes.slice(0, place)
    .filter(other => Math.hypot(Math.max(0, Math.abs(one.x - other.x) - one.flat - other.flat), one.y - other.y) < one.radius + other.radius - 1)
    .map(other => `${one.text} covers ${other.text}`));
}

/** Steps through every scene with a clicker. `look` is called at the end of each step. */
export async function everyScene(page, look) {
  const { tab } = page;
  const isAt = step => tab.locator(`#scene .dots :nth-child(${step})[aria-current]`).waitFor({ state: 'attached' });
  const shown = () => Promise.all([tab.locator('.side:not(.other) .rows').innerText(), tab.locator('.ring .message text').allTextContents()]);
  await tab.keyboard.press('f');
  for (const id of ['split-vote', 'figure-7', 'figure-8', 'two-leaders', 'joint-consensus']) {
    await page.button('Scenes').click();
    await tab.locator(`a[href="#scene=${id}"]`).click();
    await isAt(1);
    const steps = await tab.locator('#scene .dots button').count();
    const seen = [];
    for (let step = 1; step <= steps; step++) {
      await isAt(step);
      await page.until('the end of the step', () => page.button('Play').count());
      await tab.waitForTimeout(100); // for the layout
      assert.deepEqual(await page.flaws(), [], `${id} ${step}`);
      await look(`${id}-${step}`);
      assert.deepEqual(await tab.evaluate(overflowing), [], `${id} ${step} needs scrolling`);
      assert.deepEqual(await tab.evaluate(coveringLabels), [], `${id} ${step}`);
      seen.push(await shown());
      await tab.keyboard.press(step < steps ? 'PageDown' : 'PageUp');
    }
    await isAt(steps - 1);
    assert.deepEqual(await shown(), seen.at(-2));
    await tab.reload();
    await isAt(steps - 1);
    assert.deepEqual(await shown(), seen.at(-2));
  }
}

/** Where cells show only terms, a message names its entry by that term too, and marks every index. */
export async function termLabels(page) {
  const { tab } = page;
  for (const [fragment, title, label] of [['figure-8&step=4', '(c)', '4 at #3'], ['figure-7&step=3', 'The consistency check', 'ack #11']]) {
    await tab.goto(`${base(page)}#scene=${fragment}`);
    await tab.getByRole('heading', { name: title }).waitFor();
    const labels = await tab.locator('.ring .message text').allTextContents();
    assert.ok(labels.includes(label), `${fragment} shows ${labels}`);
  }
}

/** A clicker takes a lesson, and the timeline rewinds it. */
export async function presentedLesson(page) {
  const { tab } = page;
  const press = async (key, phase) => {
    await tab.keyboard.press(key);
    await tab.locator(`.box[data-phase=${phase}]`).waitFor();
  };
  await tab.goto(`${base(page)}?present#lesson=elections`);
  await page.members().first().waitFor();
  await press('PageDown', 'run');
  await press('PageDown', 'result');
  const result = await time(page);
  await tab.getByRole('slider').press('Home');
  await page.pass(0.1);
  assert.deepEqual(await roles(page), ['Follower', 'Follower', 'Follower']);
  await press('PageDown', 'ask');
  assert.equal(await time(page), result);
  assert.ok(await tab.locator('#panel').isHidden());
  assert.deepEqual(await page.flaws(), []);
  await press('PageUp', 'result');
  assert.equal(await time(page), result);
}

/**
 * Steps through all lessons with a clicker. Every moment fits the window, in type that can be read from the back of a room.
 *
 * @param {string} query `present` or `embed`
 */
export async function everyPresentedLesson(page, query, look) {
  const { tab } = page;
  const state = () => tab.evaluate(() => {
    const box = document.querySelector('.box');
    return `${location.hash.slice(8).replace('&step=', '-')}-${box.querySelectorAll('[data-state=done]').length}-${box.dataset.phase}`;
  });
  await tab.goto(`${base(page)}?${query}#lesson=problem`);
  await page.members().first().waitFor();
  const flaws = [];
  for (let question = ''; ;) {
    const name = await state();
    if (!name.endsWith('-run')) {
      await tab.waitForTimeout(60); // for the layout
      await look(name);
      flaws.push(...(await tab.evaluate(overflowing)).map(flaw => `${name}: ${flaw}`));
      // The share of the window's height: 14.4 pixels of 720.
      const sizes = await tab.locator('.cells .cell:not([data-long], [data-kind=members]) b:visible')
        .evaluateAll(texts => texts.map(own => parseFloat(getComputedStyle(own).fontSize) * own.currentCSSZoom / innerHeight));
      if (sizes.some(size => size < 0.02)) flaws.push(`${name}: entries have only ${Math.min(...sizes)} of the height`);
    }
    if (name.endsWith('-ask')) question = await tab.locator('.question').textContent();
    if (name.endsWith('-result')) {
      assert.ok((await tab.locator('.box').textContent()).includes(question), `${name} repeats its question`);
      question = '';
    }
    if (name.startsWith('majority-3') && name.endsWith('-result')) {
      assert.ok((await tab.locator('.overlap .circle').first().boundingBox()).height > tab.viewportSize().height / 10);
      assert.deepEqual(await page.flaws(), []);
    }
    if (name.endsWith('-over') && !await tab.getByRole('button', { name: 'Next: ' }).count()) break;
    await tab.keyboard.press('PageDown');
    for (let waits = 0; await state() === name; waits++) {
      assert.ok(waits < 500, `nothing happens after ${name}`);
      await tab.waitForTimeout(20);
    }
  }
  assert.deepEqual(flaws, []);
}

/** The entry that a lesson is about can be read in full, even where buttons leave the logs little room. */
export async function presentedEntries(page) {
  const { tab } = page;
  const steps = [['figure-8', 3, 'Lesson 11', 'Rome'], ['majority', 5, 'Lesson 4', 'Rome'], ['old-leader', 2, 'Lesson 5', 'Rome'], ['stale-read', 3, 'Lesson 6', 'Lima']];
  for (const [lesson, step, title, entry] of steps) {
    await tab.goto(`${base(page)}?present#lesson=${lesson}&step=${step}`);
    await tab.locator('.story', { hasText: title }).waitFor();
    await tab.locator('.cells .cell', { hasText: entry }).first().waitFor();
    await page.until(`unclipped entries in ${title}`, async () => !(await tab.evaluate(clippedEntries)).length);
  }
}

/** The empty cluster waits for the teacher, and its buttons grow with the window. */
export async function emptyCluster(page) {
  const { tab } = page;
  await tab.goto(`${base(page)}?present#scene=empty`);
  await page.button('Time out at n1').waitFor();
  assert.equal(await tab.locator('.member[data-timer]').count(), 0);
  await tab.keyboard.press('PageDown');
  await page.notice('Nothing happens');
  assert.match(await tab.locator('output.time').textContent(), /^0\.00 s/);
  assert.ok((await page.button('Partition between n2 and n3').boundingBox()).height >= 32);
}

/** On a phone, no button squeezes a member's card. */
export async function phoneCards(page) {
  const { tab } = page;
  const address = base(page);
  for (const fragment of ['scene=empty', 'run=1;seed+1;members+5&at=4', 'lesson=challenge']) {
    await tab.goto('about:blank');
    await tab.goto(`${address}#${fragment}`);
    await page.members().first().waitFor();
    for (const width of [390, 360]) {
      await tab.setViewportSize({ width, height: 844 });
      const squeezed = await page.members().evaluateAll(cards => cards.flatMap(card => [...card.querySelectorAll('.name, .role, .term:not(:empty)')]
        .filter(own => own.scrollWidth > own.clientWidth || own.getBoundingClientRect().right > card.getBoundingClientRect().right
          || own.matches('.term') && own.getBoundingClientRect().left < card.querySelector('.name').getBoundingClientRect().right)
        .map(own => own.textContent)));
      assert.deepEqual(squeezed, [], `${fragment} at ${width} pixels`);
    }
    assert.deepEqual(await page.flaws(), []);
  }
}

/** The embed code works on a page from another origin. */
export async function embedded(page) {
  const { tab } = page;
  await tab.goto(`${base(page)}#scene=figure-8&step=2`);
  await page.button('Share').click();
  const code = await tab.getByLabel('Embed code', { exact: true }).inputValue();
  assert.match(code, /style="max-width: ?100%/);
  const course = http.createServer((_, response) => response.setHeader('content-type', 'text/html').end(code)).listen(0, '127.0.0.1');
  await once(course, 'listening');
  await tab.goto(`http://127.0.0.1:${course.address().port}/`);
  const frame = tab.frameLocator('iframe');
  await frame.getByRole('heading', { name: '(a)' }).waitFor();
  await frame.getByRole('button', { name: 'Next', exact: true }).click();
  await frame.getByRole('heading', { name: '(b)' }).waitFor();
  assert.ok(await frame.locator('.bar').isHidden());
  assert.ok(await frame.locator('#cluster').evaluate(own => own.scrollHeight <= own.clientHeight));
  course.close();
}

/** A popover is inside the window, and does not cover the member or the entry that it describes. */
export async function popovers(page) {
  const { tab } = page;
  await tab.goto(`${base(page)}#scene=figure-8&step=2`);
  await tab.getByRole('heading', { name: '(a)' }).waitFor();
  for (const size of [{ width: 1280, height: 720 }, { width: 390, height: 844 }]) {
    await tab.setViewportSize(size);
    for (const subject of await tab.locator('.side:not(.other) :is(.node .disc, .member, .cell:enabled)').all()) {
      await subject.evaluate(own => own.scrollIntoView({ block: 'center' }));
      await subject.click({ force: true });
      const popover = await tab.locator('.popover').boundingBox();
      const own = await subject.boundingBox();
      const overlaps = (start, length) => own[start] < popover[start] + popover[length] && popover[start] < own[start] + own[length];
      assert.ok(!(overlaps('x', 'width') && overlaps('y', 'height')), `${subject} is covered`);
      assert.ok(popover.y >= 0 && popover.y + popover.height <= size.height + 1);
      await tab.keyboard.press('Escape');
      await tab.locator('.popover').waitFor({ state: 'detached' });
    }
  }
}

/** The page always shows what its address names, however the user got there. */
export async function navigation(page) {
  const { tab } = page;
  const address = base(page);
  const showsSplitVote = () => tab.getByRole('heading', { name: 'The leader has crashed' }).waitFor();
  await page.button('Free play').click();
  await page.members().nth(4).waitFor();
  await tab.goto(`${address}#scene=split-vote`);
  await showsSplitVote();
  await tab.goto(`${address}#scene=figure-7`);
  await page.members().nth(6).waitFor();
  await tab.keyboard.press('f');
  await tab.goBack();
  await showsSplitVote();
  await tab.keyboard.press('f');
  await tab.goBack();
  await page.button('Crash at n1').waitFor();

  // Messages are labeled as the scene wants, even if free play has drawn them first.
  await tab.goto(`${address}#scene=figure-7&step=4`);
  await tab.getByRole('heading', { name: 'The leader lowers nextIndex' }).waitFor();
  assert.ok((await tab.locator('.ring .message text').allTextContents()).includes('6 at #10'));

  // The Roles diagram names the actual reason for a transition.
  await tab.goto(`${address}#run=1;seed+1;members+5;extensions+off;0+timeouts+manual;1+timeout+n1;3+pause+n1;8+resume+n1&at=8.1`);
  await tab.getByRole('tab', { name: 'Roles' }).click();
  await tab.getByText(/^Last transition: .* it was paused/).waitFor();
  assert.equal(await tab.locator('.transition[data-taken]').textContent(), 'steps down');

  // The user leaves a lesson while its module is still loading.
  const requested = new Promise(resolve => tab.route('**/broken.wasm', resolve));
  await tab.goto(`${address}#lesson=figure-8&step=99`);
  const request = await requested;
  await tab.goto(`${address}#scene=split-vote`);
  await request.continue();
  await showsSplitVote();
  await tab.waitForTimeout(1000);
  assert.ok(await tab.locator('#guide').isHidden());

  await tab.goto('about:blank');
  await tab.goto(`${address}#scene=empty`);
  await page.members().first().waitFor();
  await tab.reload();
  await tab.getByLabel('Manual timeouts').and(tab.locator(':checked')).waitFor();
}
