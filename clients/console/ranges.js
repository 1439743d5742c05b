// Uses every button of the sharded store's console in a browser, with a key that looks like a page.
//
//     npm ci && node ranges.js ../../target/debug/kontiki
//
// CHROMIUM is the browser, if it is not at /usr/bin/chromium.
'use strict';

const assert = require('assert');
const { execFile, spawn } = require('child_process');
const path = require('path');
const { chromium } = require('playwright-core');
const { inState, picture, until } = require('./programs.js');

const program = path.resolve(process.argv[2] ?? 'target/debug/kontiki');

/** Starts stores on free ports, and returns the addresses of the console at a store and at the demo. They end with this process. */
async function demo(stores) {
  const flags = ['--sharded', `--stores=${stores}`, '--port=0', '--no-tty', '--no-open', '--report-interval=50ms'];
  const child = spawn(program, ['demo', ...flags], { stdio: ['ignore', 'pipe', 'inherit'] });
  let output = '';
  child.stdout.on('data', text => { output += text; });
  process.on('exit', () => child.kill('SIGTERM'));
  const [, own, faults] = await until('the demo', () => /Console: (http\S+)\nFaults: +(\S+) /.exec(output));
  return { own, faults, end: () => child.kill('SIGTERM') };
}

async function use(page) {
  const button = name => page.getByRole('button', { name, exact: true });
  const cell = (row, column) => page.locator('.ranges tbody tr').nth(row).locator('td').nth(column);
  const shows = (row, column, text) => cell(row, column).filter({ hasText: text }).waitFor();
  const choose = async (row, entry) => {
    await cell(row, -1).getByRole('button').click();
    await button(entry).click();
  };

  await button('Stop balancing').click();
  await page.getByText('Balancing is off: ranges are not').waitFor();
  await page.getByText('4 of 4 stores up, 1 range.').waitFor();
  await page.getByText('No locks at').waitFor();
  await page.locator('.backups').getByText(/^Every 1 min, [1-9]/).waitFor();
  await page.locator('.duties tr', { hasText: 'Change log' }).getByText('on time').waitFor();

  await choose(0, 'Split…');
  await page.getByLabel('Key', { exact: true }).fill('<img src=x onerror=alert(1)>');
  await page.getByLabel('The key is hexadecimal').check();
  await button('Split').click();
  await page.getByRole('alert').getByText('is not hexadecimal').waitFor();
  await page.getByLabel('The key is hexadecimal').uncheck();
  await button('Split').click();
  await shows(1, 1, '"<img src=x onerror=alert(1)>"');
  assert.strictEqual(await page.locator('img').count(), 0);

  await choose(1, 'Move a replica…');
  const target = await page.getByRole('dialog').locator('select').last().inputValue();
  await button('Move').click();
  await shows(1, 4, new RegExp(`^(?=.*${target})\\d, \\d, \\d$`));
  await choose(1, 'Transfer leadership…');
  const leader = await page.getByRole('dialog').locator('select').inputValue();
  await button('Transfer').click();
  await shows(1, 3, leader);

  await page.getByLabel('Search ranges').fill('onerror');
  await page.getByText('1–1 of 1').waitFor();
  await page.locator('.map svg').click({ position: { x: 5, y: 5 } });
  await page.locator('#range-2:focus').waitFor();

  await page.setViewportSize({ width: 360, height: 740 });
  assert.ok(await page.evaluate(() => document.documentElement.scrollWidth <= innerWidth), 'it fits on a phone');
  await choose(1, 'Merge into the preceding range…');
  await button('Merge').click();
  await page.getByText('1–1 of 1').waitFor();
  await button('Drain').last().click();
  await page.getByRole('dialog').getByRole('button', { name: 'Drain' }).click();
  await page.getByText('Store 4 is drained.').waitFor();
  await button('Undrain').click();
  await page.getByText('Store 4 is drained.').waitFor({ state: 'detached' });
}

/** `page` has the buttons of the demo, and `other` is the page of store 1. */
async function outage(page, stores, other) {
  const press = name => page.getByRole('button', { name, exact: true }).click();
  const ranges = (...words) => new Promise(yes => execFile(program, ['ranges', '--endpoints', new URL(stores.own).host, ...words], yes));
  await ranges('split', 'g', 'm', 't');
  await page.goto(stores.faults);
  await inState(page, 'Healthy');
  await until('a busy range', async () => {
    await ranges('put', 'n', 'hot');
    return page.getByRole('button', { name: /^Busiest/ }).isVisible();
  });
  await page.getByRole('button', { name: /^Requests/ }).click();
  await until('the busy range on top', async () => {
    await ranges('put', 'n', 'hot');
    return (await page.locator('.ranges tbody .bound').first().textContent()) === '"m"';
  });
  await page.evaluate(() => scrollTo(0, 0));
  await picture(page, 'sharded-healthy');

  await page.getByRole('button', { name: 'Drain' }).last().click();
  await page.getByRole('dialog').getByRole('button', { name: 'Drain' }).click();
  await page.getByRole('alert').getByText('Store 3 cannot be drained').waitFor();
  await press('Cancel');

  await press('Disconnect store3');
  await page.getByText('Check the network between store 3 and the rest of the cluster.').waitFor();
  await page.locator('.findings').getByText('Runbook: docs/sharded/runbooks/store-down.md').first().waitFor();
  await press('Reconnect store3');
  await inState(page, 'Healthy');

  await other.goto(stores.own);
  await inState(other, 'Healthy');
  await press('Kill store1');
  await other.waitForURL(url => url.host !== new URL(stores.own).host);
  for (const one of [page, other]) await one.getByText('Start store 1.', { exact: true }).waitFor();
  await other.close();
  await picture(page, 'sharded-degraded');

  await press('Pause store2');
  await page.getByText('Resume or restart store 2,').first().waitFor();
  await inState(page, 'Down');
  assert.deepStrictEqual((await page.locator('.measure', { hasText: 'Leaders' }).allTextContents()).filter(text => !text.startsWith('Leaders0')), []);
  await picture(page, 'sharded-down');
  await press('Resume store2');
  await press('Start store1');
  await inState(page, 'Healthy');
  stores.end();
  await inState(page, 'Unknown');
  await picture(page, 'sharded-unknown');
}

async function main() {
  const executablePath = process.env.CHROMIUM ?? '/usr/bin/chromium';
  const [four, browser] = await Promise.all([demo(4), chromium.launch({ executablePath, args: ['--no-sandbox'] })]);
  const [page, problems, began] = [await browser.newPage(), [], Date.now()];
  page.setDefaultTimeout(20000);
  page.on('pageerror', error => problems.push(error.message));
  page.on('console', message => {
    if (message.type() === 'error' && !message.text().startsWith('Failed to load resource')) problems.push(message.text());
  });
  await page.goto(four.own);
  await use(page);
  await page.goto('about:blank');
  four.end();
  await page.setViewportSize({ width: 1280, height: 720 });
  await outage(page, await demo(3), await browser.newPage());
  assert.deepStrictEqual(problems, []);
  console.log(`the console of a sharded store: ok, ${((Date.now() - began) / 1000).toFixed(1)} s`);
  await browser.close();
}

main().then(() => process.exit(0), error => {
  console.error(error);
  process.exit(1);
});
