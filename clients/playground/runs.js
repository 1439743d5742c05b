// What people do with runs besides lessons: they go back in time, pass runs on, and make mistakes.
import assert from 'node:assert/strict';
import path from 'node:path';
import { nativeHash, scratch } from './programs.js';

/** Leaves the first lesson, and waits for the first election of free play. */
export async function begin(page) {
  await page.button('Free play').click();
  await page.members().nth(4).waitFor();
  return page.until('a leader', () => page.leader());
}

/** Acts in the past, and compares both ways of the run. */
export async function fork(page) {
  const first = await begin(page);
  await page.type('go 9');
  const before = await page.members().allTextContents();
  await page.type('go 6');
  await page.members().filter({ hasText: 'Leader' }).click();
  await page.button('Crash').click();
  await page.notice('Started a new branch at 6.00 s.');
  await page.button('Compare branches').click();
  await page.type('go 9');

  const [old, present] = [page.members('.other'), page.members()];
  assert.deepEqual(await old.allTextContents(), before, 'the old way is as it was');
  assert.equal(await old.filter({ hasText: 'Down' }).count(), 0);
  assert.equal(await present.filter({ hasText: 'Down' }).count(), 1);
  assert.notEqual(await page.leader(), first, 'the new way has another leader');
  const captions = (await page.tab.locator('.caption').allTextContents()).join('\n');
  assert.match(captions, new RegExp(`^A · 9.00 s · ${first} is the leader.*\nB · 9.00 s · `));
  await page.tab.getByText('B differs from A in').waitFor();
  await page.button('Switch to A').click();
  assert.deepEqual(await present.allTextContents(), before);
}

/** Opens "Share", and returns the link with what it says about the moment. */
async function share(page) {
  await page.button('Share').click();
  const link = await page.tab.getByLabel('Link', { exact: true }).inputValue();
  const [, at, hash] = /&at=([\d.]+)&hash=(\w+)$/.exec(link);
  return { link, at, hash };
}

/** Shares the present run. Without a browser, and in another one, it must have the same hash. */
async function passOn(page, open) {
  const { link, at, hash } = await share(page);
  const file = path.join(scratch, `${hash}.txt`);
  const download = page.tab.waitForEvent('download');
  await page.tab.getByRole('button', { name: 'Recipe' }).click();
  await (await download).saveAs(file);
  assert.equal(hash, await nativeHash(file, at), `the simulator has another hash at ${at} s of ${link}\n` +
    'If one of them is older than the source: cargo xtask modules; cargo build -p kontiki-playground --example session');

  const other = await open(link);
  await other.notice('This is the same run, bit for bit, at the moment that was shared.');
  assert.deepEqual(await other.members().allTextContents(), await page.members().allTextContents());
  assert.equal((await share(other)).link, link);
  await other.close();
  return link;
}

/** Passes on a run that is short enough to be read in its link, and one that is not. */
export async function links(page, open) {
  const [address] = page.tab.url().split('#');
  await begin(page);
  await page.button('Write at n2').click();
  await page.tab.getByLabel('Busy clients').check();
  await page.pass(1);
  await page.type('crash leader');
  await page.until('another leader', () => page.leader());
  const link = await passOn(page, open);

  for (const [damaged, text] of [
    [link.slice(0, link.indexOf(';', link.indexOf('write'))), 'This link is truncated'],
    [link.slice(0, link.indexOf('write') + 3), 'This link is truncated'],
    [link.slice(0, link.indexOf('&run')), 'This link is truncated'],
    [link.replace('Oslo', 'Rome'), 'This link was changed'],
  ]) {
    const other = await open(damaged);
    await other.notice(text);
    assert.equal(await other.tab.getByText('version').count(), 0);
    await other.close();
  }

  const groups = await open(`${address}#run=1;groups+3&at=5`);
  await groups.tab.getByRole('radio').nth(2).click();
  await groups.tab.waitForURL(/&group=3/);
  for (const kept of [groups.tab.url(), (await share(groups)).link]) {
    const other = await open(kept);
    await other.tab.getByRole('radio', { name: /^3/, checked: true }).waitFor();
    await other.close();
  }
  await groups.close();

  const steps = Array.from({ length: 60 }, (_, place) => `${3 + place / 10} write n${1 + place % 3} key${place % 7} ${place}`);
  const long = await open(`${address}#run=${['1', 'members 3', ...steps].join(';').replaceAll(' ', '+')}&at=12`);
  assert.match(await passOn(long, open), /&zip=/);
  await long.close();
}

/** Links that were cut short or changed. The page says what is wrong with them, and shows another run. */
export async function brokenLinks(page, open) {
  const links = {
    'run=1;members+99': '`members` must be a number from 1 to 7, not `99`',
    'run=7;seed+1': 'This recipe (simulation script) uses format 7, but this playground supports only format 1',
    'run=1;2+fly+n1': '`fly` is not an action',
    'run=1;ranges+on;groups+12': 'too many ranges: the limit is 6',
    'zip=bdRLTkJREITh': 'The run in this link cannot be read.',
  };
  for (const [fragment, text] of Object.entries(links)) {
    const link = `${page.tab.url().split('#')[0]}#${fragment}`;
    const other = await open(link);
    await other.notice(text);
    assert.equal(await other.members().count(), 5);
    await other.close();
    await page.tab.goto(link); // only the part after # is new, so the page stays
    await page.notice(text);
  }
}

/** Links that the releases 33b8247 (with `sum`) and e36a1c2 have written, with what their runs show. */
const RELEASED = {
  'sum=2r.pc0knc&run=1;seed+177;members+5;3+clients+on;5+partition+isolate+leader;9+heal&at=14&hash=a180ab3782869cce': 'n1 is the leader in term 2.',
  'sum=2f.197xaah&run=1;seed+3;members+5;groups+4;ranges+on;4+write+n1+Bern+CH&at=6&hash=6d53611b9295cb17': 'Bern = CH',
  'run=1;seed+177;members+5&at=1&hash=22662e251ec12afd': 'No leader yet.',
  'run=1;seed+177;members+5;3+write+leader+x+1;4+crash+leader&at=8&hash=805d0e301f966821': 'is the leader in term 2.',
  ['run=1;seed+2;members+3;rule+newest-log-wins;0.1+crash+n2;0.1+crash+n3;0.7+start-all;3+partition+isolate+n3;3.2+write+n1+x+1;4+crash+n1;' +
    '4+crash+n2;4.2+heal;4.8+start+n2&at=6.634188&hash=d87e56f422847e4b']: 'was acknowledged, but it is missing',
  ['zip=ddBbDoMgEAXQf1bBCgwXRHQ5bUqMsT6iNm1339imPshcfiAMzNycduiXpm30eL-862l49DcNNce4bl3srnGatVNrZVwPLjPfpZ9Ts0TdQ7-0US6z_nBb218BymX--Lx2-' +
    '4_g0z5Q-bn7v49ReTLA7T-8kCc_d9_z-GTAlsefB2zPvZzHJwO2PIXoUzCfgvkUok9gPoH5BNEnMJ-S-ZSiT8l8SuZTiT4V86mYTyX6wDAgGCYEIxLBMCOAIQGiEsCYAOYEK0LBMilYRgUrWn0A' +
    '&at=15&hash=f0b6634897c4d2b0']: 'State: x = 1',
};

/** They play, and the page says whether the run is still the same. So do the addresses of its lessons. */
export async function releasedLinks(page, open) {
  const [address] = page.tab.url().split('#');
  for (const [fragment, text] of Object.entries(RELEASED)) {
    const old = await open(`${address}#${fragment}`);
    await old.notice(/the same run, bit for bit|from an older version/);
    if (await old.button('Play').isEnabled()) await old.button('Play').click();
    await old.until(text, () => old.tab.locator('#cluster').getByText(text).filter({ visible: true }).count(), 10);
    await old.close();
  }
  for (const id of ['elections', 'split-votes', 'replication', 'majority', 'old-leader', 'persistence', 'figure-8', 'replaced-member', 'stale-read', 'many-groups']) {
    const before = await page.tab.locator('.story header').innerText();
    await page.tab.goto(`${address}#lesson=${id}`);
    await page.tab.locator('.story header').filter({ hasNotText: before.split('\n')[0] }).waitFor();
    assert.equal(await page.tab.locator('.notice').count(), 0);
  }
  await page.tab.goto(`${address}#lesson=electoins`);
  await page.notice('There is no lesson “electoins”');
}

/** A reader keeps their place in a lesson, can jump and skip, and does no harm with a double click. */
export async function places(page) {
  const { tab } = page;
  const isAt = title => tab.getByRole('heading', { name: title, exact: true }).waitFor();
  await page.button('Step 3: Copies').click();
  await isAt('Copies');
  await page.button('Step 5: Even without a crash').click();
  await isAt('Even without a crash');
  await page.button('Previous step').click();
  await isAt('The copies disagree');
  await tab.reload();
  await isAt('The copies disagree');
  await page.members().filter({ hasText: 'n1Down' }).waitFor();
  await tab.goBack();
  await isAt('Even without a crash');
  await page.button('No').click();
  await page.button('Skip to the result').click();
  await page.button('Continue').waitFor();
  await tab.keyboard.press('Space');
  await isAt('What to remember');
  await page.button('Next: Leader election').dblclick({ delay: 100 });
  await isAt('Someone has to go first');
  await isAt('Predict');

  await begin(page);
  await page.button('Crash at n2').dblclick();
  await tab.keyboard.press('Space');
  await page.button('Play').waitFor();
  await tab.waitForURL(/crash\+n2&at=/);
  await tab.reload();
  await page.button('Restart at n2').waitFor();
}

/** Moves the time by a click, a drag and keys, while the run plays and while it does not. */
export async function timeLine(page) {
  const { tab } = page;
  const isAt = async (seconds, how) => {
    await page.pass(0.3);
    const now = parseFloat(await tab.locator('output.time').textContent());
    assert.ok(Math.abs(now - seconds) < 0.05, `${how} goes to ${now} s instead of ${seconds} s`);
  };
  await begin(page);
  await page.type('go 8');
  await page.button('Play').click();
  const { x, y, width, height } = await tab.getByRole('slider', { name: 'Time' }).boundingBox();
  const over = seconds => tab.mouse.move(x + width * seconds / 10, y + height / 2, { steps: 4 });
  await over(1);
  await tab.mouse.down();
  await isAt(1, 'a click');
  await tab.getByText('No leader yet.').waitFor();
  await over(6);
  await isAt(6, 'a drag');
  assert.ok(await page.leader());
  await tab.mouse.up();
  for (const [key, seconds] of [['ArrowLeft', 5.9], ['Home', 0], ['End', 8]]) {
    await tab.keyboard.press(key);
    await isAt(seconds, key);
  }
}

/** A run that is violated is not the same as one that is not, and the rule that is off is the reason. */
export async function violation(page) {
  const { tab } = page;
  await begin(page);
  await page.button('Break a rule').click();
  await page.button('Show me: Persist before replying').click();
  await tab.getByText('A rule is off.').waitFor();
  await page.until('the violation', () => tab.getByRole('alert').count());
  await tab.locator('.notes', { hasText: 'acknowledged, but lost' }).waitFor();
  await page.button('Why?').click();
  await page.button('Show the code: Persist before replying').click();
  assert.match(await tab.locator('dialog mark').innerText(), /durable/);
  assert.deepEqual(await page.flaws(), []);
  await tab.getByRole('button', { name: 'Close' }).click();
  await tab.keyboard.press('Escape');
  await page.button('Compare with the rule on').click();
  await tab.getByText(/^A stopped at .* is violated\. In B, no property is violated\./).waitFor();
  assert.deepEqual(await page.flaws(), []);
}

/** The page says what is so, and why: nothing was compared yet, a disk is empty, an entry cannot be committed. */
export async function reasons(page) {
  const { tab } = page;
  await begin(page);
  await tab.getByRole('button', { name: '5 properties hold, 1 not checked yet' }).waitFor();
  await page.type('write leader x 1');
  await page.pass(3);
  await tab.getByRole('button', { name: 'All 6 properties hold' }).waitFor();

  await page.type('wipe follower0');
  await page.members().filter({ hasText: 'Disk lost' }).waitFor();
  const leader = await page.leader();
  await page.type('partition isolate leader');
  await page.type(`write ${leader} x 2`);
  await page.until('the new entry', () => tab.getByRole('button', { name: `entry 3 at ${leader}` }).count());
  await tab.getByRole('button', { name: `entry 3 at ${leader}` }).click();
  await tab.getByText(`${leader} can reach only 1 of 5 voters, including itself.`).waitFor();
}

/** Words with markup, typed and in a link, are shown as they are. */
export async function markup(page, open) {
  const [key, value] = ['<b>key</b>', '<img/src=x>'];
  const isText = async ({ tab }) => {
    for (const part of ['.notes', '.data']) await tab.locator(part).getByText(`${key} = ${value}`).first().waitFor();
    await tab.locator('.cell').getByText(value).first().waitFor();
    assert.equal(await tab.locator('img, b:text-is("key"), i:text-is("verb")').count(), 0);
  };
  await begin(page);
  assert.equal(await page.type(`write leader ${key} ${value}`), `Done: write leader ${key} ${value}`);
  await page.pass(3);
  await isText(page);
  const { link } = await share(page);
  const other = await open(link);
  await isText(other);
  assert.match(await other.type('<i>verb</i> n1'), /<i>verb<\/i>/);
  await isText(other);
  await other.close();

  const broken = await open(`${page.tab.url().split('#')[0]}#run=1;<i>verb</i>`);
  await broken.notice('<i>verb</i>');
  assert.equal(await broken.tab.locator('i:text-is("verb")').count(), 0);
  await broken.close();
}
