// Uses every button of the sharded store's console in a browser, with a key that looks like a page.
//
//     npm ci && node ranges.js ../../target/debug/kontiki
//
// CHROMIUM is the browser, if it is not at /usr/bin/chromium.
'use strict';

const assert = require('assert');
const { spawn } = require('child_process');
const path = require('path');
const { chromium } = require('playwright-core');
const { until } = require('./programs.js');

/** Starts four stores on free ports, and returns the address of their console. They end with this process. */
function demo() {
  const program = path.resolve(process.argv[2] ?? 'target/debug/kontiki');
  const flags = ['--sharded', '--stores=4', '--port=0', '--no-tty', '--no-open', '--report-interval=50ms'];
  const child = spawn(program, ['demo', ...flags], { stdio: ['ignore', 'pipe', 'inherit'] });
  let output = '';
  child.stdout.on('data', text => { output += text; });
  process.on('exit', () => child.kill('SIGTERM'));
  return until('the demo', () => /Console: (http\S+)\n/.exec(output)?.[1]);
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
  await page.getByText('Balancing is off: ranges do not').waitFor();
  await page.getByText('4 of 4 stores up, 1 range.').waitFor();
  await page.getByText('Nothing was locked').waitFor();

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
  await choose(1, 'Change the leader…');
  const leader = await page.getByRole('dialog').locator('select').inputValue();
  await button('Hand over').click();
  await shows(1, 3, leader);

  await page.getByLabel('Search ranges').fill('onerror');
  await page.getByText('1–1 of 1').waitFor();
  await page.locator('.map svg').click({ position: { x: 5, y: 5 } });
  await page.locator('#range-2:focus').waitFor();

  await page.setViewportSize({ width: 360, height: 740 });
  assert.ok(await page.evaluate(() => document.documentElement.scrollWidth <= innerWidth), 'it fits on a phone');
  await choose(1, 'Merge into the range before…');
  await button('Merge').click();
  await page.getByText('1–1 of 1').waitFor();
  await button('Drain').last().click();
  await page.getByRole('dialog').getByRole('button', { name: 'Drain' }).click();
  await page.getByText('Store 4 is drained.').waitFor();
  await button('Undrain').click();
  await page.getByText('Store 4 is drained.').waitFor({ state: 'detached' });
}

async function main() {
  const executablePath = process.env.CHROMIUM ?? '/usr/bin/chromium';
  const [url, browser] = await Promise.all([demo(), chromium.launch({ executablePath, args: ['--no-sandbox'] })]);
  const [page, problems, began] = [await browser.newPage(), [], Date.now()];
  page.setDefaultTimeout(20000);
  page.on('pageerror', error => problems.push(error.message));
  page.on('console', message => {
    if (message.type() === 'error' && !message.text().startsWith('Failed to load resource')) problems.push(message.text());
  });
  await page.goto(url);
  await use(page);
  assert.deepStrictEqual(problems, []);
  console.log(`the console of a sharded store: ok, ${((Date.now() - began) / 1000).toFixed(1)} s`);
  await browser.close();
}

main().then(() => process.exit(0), error => {
  console.error(error);
  process.exit(1);
});
