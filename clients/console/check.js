// Uses the console in a browser, as people do: in a demo whose members are killed, as a user who may read only some keys, and
// with values that look like a page.
//
//     npm ci && node check.js ../../target/debug/kontiki [PART…]
//
// CHROMIUM is the browser, if it is not at /usr/bin/chromium.
'use strict';

const assert = require('assert');
const { chromium } = require('playwright-core');
const { ctl, demo, inState, member, picture, secured, tenant, three, until } = require('./programs.js');

/** Opens a page. It must not have errors, except for members that do not respond. */
async function open(browser, url, options = {}) {
  const page = await browser.newPage(options);
  page.setDefaultTimeout(20000);
  page.on('pageerror', error => page.problems.push(error.message));
  page.on('console', message => {
    if (message.type() === 'error' && !message.text().startsWith('Failed to load resource')) page.problems.push(message.text());
  });
  page.problems = [];
  await page.goto(url);
  return page;
}

const card = (page, name) => page.locator('.place', { has: page.getByText(name, { exact: true }) });
const role = async (page, name) => card(page, name).locator('.role').textContent();

/** Waits until `kontiki ctl status` has a verdict with these words, and the page the same one. */
async function compare(page, cluster, expected) {
  let theirs, shown;
  await until(`the verdict "${expected}", and the same on the page`, async () => {
    const { state, consequence, action } = JSON.parse(await ctl(cluster, 'status', '-w', 'json', '--command-timeout=2s'));
    theirs = `${state} ${consequence}${action}`.replaceAll('`', '');
    shown = `${await page.locator('html').getAttribute('data-state')} ${await page.locator('.verdict').textContent()}`;
    return theirs === shown && theirs.includes(expected);
  }, 60000).catch(error => {
    throw new Error(`${error.message}\nctl: ${theirs}\npage: ${shown}`);
  });
}

const parts = {
  async 'a leader is killed'(browser) {
    const cluster = await demo();
    const page = await open(browser, cluster.url);
    const names = ['m1', 'm2', 'm3'];
    const leader = () => until('a leader', async () => {
      const roles = await Promise.all(names.map(name => role(page, name).catch(() => '')));
      const leading = names.filter((_, place) => roles[place] === 'Leader');
      return leading.length === 1 && leading[0];
    });
    const first = await leader();
    await compare(page, cluster, 'healthy');
    await picture(page, 'etcd-healthy');
    await page.getByRole('button', { name: `Kill ${first}` }).click();
    await until('the end of the old leader', async () => (await role(page, first)) === 'Down');
    const second = await leader();
    assert.notStrictEqual(second, first);
    await compare(page, cluster, `Start ${first}.`);
    await page.locator('.findings').getByText('Runbook: docs/etcd/runbooks/member-down.md').first().waitFor();
    await picture(page, 'etcd-degraded');
    await page.getByRole('button', { name: `Start ${first}` }).click();
    await until('the old leader as a follower', async () => (await role(page, first)) === 'Follower');

    await page.getByRole('button', { name: `Disconnect ${second}` }).click();
    await until('a third leader', async () => ![second].includes(await leader()));
    await compare(page, cluster, `Check the network between ${second} and`);
    await page.getByRole('button', { name: `Reconnect ${second}` }).click();
    await inState(page, 'Healthy');

    await page.getByRole('button', { name: `Pause ${first}` }).click();
    await until('a halted member', async () => (await role(page, first)) === 'Paused');
    const others = names.filter(name => name !== first);
    await page.getByRole('button', { name: `Kill ${others[0]}` }).click();
    await compare(page, cluster, `Writes have stopped.Resume or restart ${first},`);
    await picture(page, 'etcd-down');
    await page.getByRole('link', { name: 'Leases' }).click();
    assert.match(await page.title(), /^Down/);
    await page.getByRole('link', { name: 'Overview' }).click();
    await page.getByRole('button', { name: `Resume ${first}` }).click();
    await until('a leader again', leader);

    const stranger = await fetch(new URL(`demo/kill/${first}`, cluster.url), { method: 'POST' });
    assert.strictEqual(stranger.status, 401, 'without its key nobody can use the buttons');
    await cluster.end();
    await inState(page, 'Unknown');
    await picture(page, 'etcd-unknown');
    return page;
  },

  async 'a role sees one prefix'(browser) {
    const cluster = await member();
    const run = (...args) => ctl(cluster, ...args);
    await run('put', 'app/config', 'for alice');
    await run('put', 'secret/key', 'for nobody');
    await run('user', 'add', 'root:root-password');
    await run('user', 'grant-role', 'root', 'root');
    await run('role', 'add', 'app');
    await run('role', 'grant-permission', 'app', 'read', 'app/', '--prefix');
    await run('user', 'add', 'alice:alice-password');
    await run('user', 'grant-role', 'alice', 'app');
    await run('auth', 'enable');

    const page = await open(browser, cluster.url);
    await page.getByLabel('User').fill('alice');
    await page.getByLabel('Password').fill('wrong');
    await page.getByRole('button', { name: 'Log in' }).click();
    await page.getByText('Incorrect user name or password.').waitFor();
    await page.getByLabel('Password').fill('alice-password');
    await page.getByRole('button', { name: 'Log in' }).click();
    await inState(page, 'Healthy');

    await page.getByRole('link', { name: 'Keys' }).click();
    await page.getByText('alice has permission to read only these keys:').waitFor();
    assert.deepStrictEqual(await page.locator('.entry .name').allTextContents(), ['app/']);
    await page.locator('.entry').click();
    await page.locator('.entry', { hasText: 'config' }).click();
    await page.locator('.value', { hasText: 'for alice' }).waitFor();
    await page.goto(`${cluster.url}#/keys/!secret/key`);
    await page.getByText('Cannot read the key: permission denied.').waitFor();
    assert.ok(!(await page.content()).includes('for nobody'));
    assert.strictEqual(await page.getByRole('button', { name: /New key|Edit|Delete/ }).count(), 0, 'the operator has not allowed changes');

    await page.getByRole('button', { name: 'Log out' }).click();
    await page.getByLabel('Password').waitFor();
    await page.reload();
    await page.getByLabel('Password').waitFor();
    await cluster.end();
    return page;
  },

  async 'a secured cluster'(browser) {
    const cluster = await secured('etcd');
    await cluster.run('ctl', 'put', 'app/<b>key</b>', 'hello');
    const clientCertificates = [{ origin: cluster.origin, certPath: `${cluster.admin}/client.crt`, keyPath: `${cluster.admin}/client.key` }];
    const direct = await open(browser, `${cluster.origin}/ui/`, { ignoreHTTPSErrors: true, clientCertificates });
    await direct.getByText('To log in with a client certificate instead').waitFor();
    await cluster.run('ctl', 'user', 'add', 'operator:secret');
    await cluster.run('ctl', 'user', 'grant-role', 'operator', 'root');
    await direct.getByLabel('User').fill('operator');
    await direct.getByLabel('Password').fill('secret');
    await direct.getByRole('button', { name: 'Log in' }).click();
    await until('a role after the login', async () => ['Leader', 'Follower'].includes(await role(direct, 'm0')));
    await direct.close();

    const page = await open(browser, cluster.url);
    await inState(page, 'Healthy');
    await page.getByText(/ago, encrypted/).first().waitFor();
    await page.getByRole('link', { name: 'Keys', exact: true }).click();
    await page.getByText('app/').first().waitFor();
    await page.getByRole('link', { name: 'Load' }).click();
    await until('the busiest prefix', async () => {
      await cluster.run('ctl', 'get', '<i>hot/key');
      return page.getByRole('cell', { name: '<i>hot/' }).isVisible();
    });
    await page.getByText('on 3 of 3 members').waitFor();
    await picture(page, 'etcd-load');
    await page.getByRole('link', { name: 'Overview' }).click();
    await cluster.members[0].end();
    await page.getByText('m0 is not responding').last().waitFor();
    await inState(page, 'Degraded');
    await cluster.end();
    return page;
  },

  async 'a secured sharded cluster'(browser) {
    const cluster = await secured('sharded');
    const page = await open(browser, cluster.url);
    await inState(page, 'Healthy');
    await until('the busiest prefix', async () => {
      await page.getByRole('button', { name: 'Find the busiest clients' }).click();
      await cluster.run('ranges', 'put', '<i>hot/key', 'value');
      await page.getByRole('button', { name: 'Find the busiest clients', disabled: false }).waitFor();
      return page.getByRole('cell', { name: '<i>hot/' }).isVisible();
    });
    await page.getByText('on 3 of 3 stores').waitFor();
    await picture(page, 'sharded-load');
    await cluster.members[0].end();
    await inState(page, 'Degraded');
    const [runbook] = await Promise.all([page.waitForEvent('popup'), page.getByRole('link', { name: /store-down/ }).first().click()]);
    await runbook.getByRole('heading', { name: 'Symptoms' }).waitFor();
    await picture(runbook, 'runbook');
    await runbook.close();
    await cluster.end();
    return page;
  },

  async 'users and no majority'(browser) {
    const members = await three();
    await ctl(members[0], 'user', 'add', 'root:root-password');
    await ctl(members[0], 'auth', 'enable');
    await Promise.all(members.slice(1).map(one => one.end()));
    const page = await open(browser, members[0].url);
    await page.getByText('Start m1 or m2.').waitFor({ timeout: 8000 });
    await page.getByLabel('User').fill('root');
    await page.getByRole('button', { name: 'Log in' }).click();
    await page.getByText('Logging in requires a quorum').waitFor({ timeout: 1000 });
    await members[0].end();
    return page;
  },

  async 'plots show the time before the page was opened'(browser) {
    const cluster = await member();
    const page = await browser.newPage();
    page.problems = [];
    // Nobody waits an hour here, so the member's own sample stands for all.
    await page.route('**/ui/history', async route => {
      const [[, sample]] = await (await route.fetch()).json();
      await route.fulfill({ json: Array.from({ length: 360 }, (_, n) => [3595 - 10 * n, { ...sample, writes: 700 * n }]) });
    });
    await page.goto(cluster.url);
    await page.locator('.plot .edge', { hasText: '100/s' }).waitFor();
    assert.match(await page.locator('.plot .line').first().getAttribute('d'), /^M\d\.\d /, 'the line begins at the left edge');
    assert.match(await page.locator('.axis').first().textContent(), /^(\d\d:\d\d){3}$/);
    await cluster.end();
    return page;
  },

  async 'what is not there'(browser) {
    const cluster = await member('--console=write');
    await ctl(cluster, 'put', 'greeting', 'hello');
    const page = await open(browser, cluster.url);
    await inState(page, 'Healthy');
    // As after a sleep of the computer: the responses come too late, but that is not the member's fault.
    await page.evaluate(() => {
      const began = performance.now();
      while (performance.now() - began < 6000);
    });
    await page.waitForTimeout(2500);
    assert.ok(!(await page.locator('.happenings').textContent()).includes('is not responding'));

    await page.goto(`${cluster.url}#/member/1`);
    await page.getByText('The cluster has no such member.').waitFor();
    assert.strictEqual(await page.locator('main .member:visible, main button:visible').count(), 0);
    await page.goto(`${cluster.url}#/keys/!nothing`);
    await page.getByText('This key does not exist.').waitFor();
    await page.getByRole('button', { name: 'Search for earlier versions' }).click();
    await page.getByText('This key has never existed.').waitFor();
    await cluster.end();
    return page;
  },

  async 'tenants are listed'(browser) {
    const cluster = await demo('--tenants=60');
    await tenant(cluster, 'create', 'small', '--quota=1MiB');
    for (let number = 0; number < 15; number++) await ctl(cluster, '--tenant=small', 'put', 'key', 'x'.repeat(100000)).catch(() => {});
    const page = await open(browser, cluster.url);
    await page.getByRole('link', { name: 'Tenants', exact: true }).click();
    await page.getByText('61 tenants').waitFor();
    await page.locator('.tenants tbody tr:first-child', { hasText: /^smallFull/ }).waitFor();
    await picture(page, 'etcd-tenants');
    assert.strictEqual(await page.locator('.tenants tbody tr').count(), 50);
    await page.getByRole('button', { name: 'Show more' }).click();
    assert.strictEqual(await page.locator('.tenants tbody tr').count(), 61);
    await page.getByLabel('Name contains').fill(' SMA');
    await page.getByText('1 found among 61 tenants').waitFor();
    await tenant(cluster, 'delete', 'small');
    await page.getByText('Deleted, kept until').waitFor();
    await cluster.end();
    return page;
  },

  async 'a tenant has a page with the traffic of all members'(browser) {
    const members = await three();
    await tenant(members[0], 'create', 'shop', '--quota=1MiB');
    await tenant(members[0], 'create', 'quiet');
    for (let number = 0; number < 9; number++) await ctl(members[0], '--tenant=shop', 'put', `key${number}`, 'x'.repeat(95000));
    // Only m2 gets these requests, and the page comes from m0.
    const load = setInterval(() => fetch(`${members[2].endpoints}/tenants/quiet/etcd/version`).catch(() => {}), 50);
    const page = await open(browser, `${members[0].url}#/keys`);
    await page.getByRole('link', { name: 'the other tenants' }).click();
    await page.getByRole('button', { name: 'Requests/s' }).click();
    const busiest = page.locator('.tenants tbody tr:first-child', { hasText: /^quiet/ });
    await until('the traffic of m2', async () => Number(await busiest.locator('td').nth(5).textContent()) > 2, 40000);
    await picture(page, 'etcd-tenants-traffic');
    await page.getByRole('link', { name: 'quiet' }).click();
    const requests = name => page.locator('.tenants tbody tr', { hasText: new RegExp(`^${name}`) }).locator('td').nth(4).textContent();
    assert.ok(Number(await requests('m2')) > 0 && await requests('m0') === '0');
    clearInterval(load);

    await page.goto(`${members[0].url}#/tenants/shop`);
    await page.reload();
    await page.getByText(/^Nearly full: 8\d% of the quota/).waitFor();
    await members[2].end();
    await page.getByText('No response from m2').waitFor();
    await picture(page, 'etcd-tenant');
    await tenant(members[0], 'delete', 'shop');
    await page.getByText('kontiki tenant undelete shop').waitFor();
    await page.goto(`${members[0].url}#/tenants/<b>/../x`);
    await page.getByText('This is not a valid tenant name.').waitFor();
    await Promise.all(members.slice(0, 2).map(one => one.end()));
    return page;
  },

  async 'a value with markup is text'(browser) {
    const cluster = await member('--console=write');
    const value = '<img src=x onerror="document.title=1"><script>document.title=2</script><b>bold</b>';
    const key = 'page/<i>key';
    await ctl(cluster, 'put', key, 'first');
    await ctl(cluster, 'put', key, value);
    const page = await open(browser, `${cluster.url}#/keys/page/`);
    await page.locator('.entry', { hasText: '<i>key' }).click();
    await page.locator('.value', { hasText: 'onerror' }).waitFor();
    assert.strictEqual(await page.locator('.value').textContent(), value);
    assert.strictEqual(await page.locator('main img, main script, main b, main i').count(), 0);
    await page.locator('.versions button', { hasText: 'first' }).click();
    await page.locator('.value', { hasText: /^first$/ }).waitFor();
    await page.locator('.versions button', { hasText: 'onerror' }).click();

    await page.getByRole('button', { name: 'Watch' }).click();
    await page.getByText('Waiting for changes').waitFor();
    await page.getByRole('button', { name: 'Edit' }).click();
    await page.getByLabel('New value').fill('<u>third</u>');
    await page.getByRole('button', { name: 'Save' }).click();
    await page.locator('.changes li', { hasText: '<u>third</u>' }).waitFor();
    await page.locator('.versions button', { hasText: '<u>third</u>' }).waitFor();
    assert.strictEqual((await ctl(cluster, 'get', key, '--print-value-only')).trim(), '<u>third</u>');

    await page.getByRole('button', { name: 'Delete' }).click();
    await page.getByRole('dialog').getByRole('button', { name: 'Delete' }).click();
    await page.getByText('This key has been deleted.').waitFor();
    await ctl(cluster, 'put', key, 'again');
    await page.reload();
    await page.locator('.value', { hasText: 'again' }).waitFor();
    await page.getByRole('button', { name: 'Search before revision' }).click();
    await page.getByText('This is the complete history.').waitFor();
    const history = await page.locator('.versions button span:last-child, .versions button i').allTextContents();
    assert.deepStrictEqual(history, ['again', 'deleted', '<u>third</u>', value, 'first']);
    await cluster.end();
    return page;
  },
};

async function main() {
  const chosen = process.argv.slice(3);
  const executablePath = process.env.CHROMIUM ?? '/usr/bin/chromium';
  const browser = await chromium.launch({ executablePath, args: ['--no-sandbox'] });
  for (const [name, part] of Object.entries(parts)) {
    if (chosen.length && !chosen.some(word => name.includes(word))) continue;
    const began = Date.now();
    const page = await part(browser);
    assert.deepStrictEqual(page.problems, []);
    await page.close();
    console.log(`${name}: ok, ${((Date.now() - began) / 1000).toFixed(1)} s`);
  }
  await browser.close();
}

main().then(() => process.exit(0), error => {
  console.error(error);
  process.exit(1);
});
