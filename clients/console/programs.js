// Starts the programs that the checks need, on free ports of this machine, and ends them.
'use strict';

const { execFile, execFileSync, spawn } = require('child_process');
const fs = require('fs');
const net = require('net');
const os = require('os');
const path = require('path');

const program = path.resolve(process.argv[2] ?? 'target/debug/kontiki');
const sleep = time => new Promise(yes => setTimeout(yes, time));

/** Waits until `attempt` returns something. */
async function until(what, attempt, time = 30000) {
  const end = Date.now() + time;
  for (;;) {
    const found = await attempt();
    if (found) return found;
    if (Date.now() > end) throw new Error(`${what}: not within ${time} ms`);
    await sleep(50);
  }
}

/** A process with its output. */
function start(args) {
  const child = spawn(program, args, { stdio: ['ignore', 'pipe', 'pipe'] });
  const running = { output: '', ended: false, async end() {
    child.kill('SIGTERM');
    await until('the end of a process', () => running.ended);
  } };
  for (const stream of [child.stdout, child.stderr]) stream.on('data', text => { running.output += text; });
  child.on('exit', () => { running.ended = true; });
  process.on('exit', () => child.kill('SIGKILL'));
  return running;
}

/** `kontiki demo`, with the address of its console. */
async function demo(...flags) {
  const running = start(['demo', '--port=0', '--no-tty', ...flags]);
  const url = await until('the demo', () => /http:\S+#key=\w+/.exec(running.output)?.[0]);
  const endpoints = /--endpoints (\S+) put/.exec(running.output)[1];
  return { ...running, url, endpoints, end: running.end };
}

const freePort = () => new Promise(yes => {
  const server = net.createServer().listen(0, '127.0.0.1', () => {
    const { port } = server.address();
    server.close(() => yes(port));
  });
});

const freeUrl = async () => `http://127.0.0.1:${await freePort()}`;

/** The member of a new cluster that has this place among its peer URLs. */
async function memberOf(peers, place, flags) {
  const [directory, client, peer] = [fs.mkdtempSync(path.join(os.tmpdir(), 'kontiki-console-')), await freeUrl(), peers[place]];
  const running = start(['server', `--name=m${place}`, `--data-dir=${directory}`, `--listen-client-urls=${client}`, `--advertise-client-urls=${client}`,
    `--listen-peer-urls=${peer}`, `--initial-advertise-peer-urls=${peer}`, `--initial-cluster=${peers.map((url, n) => `m${n}=${url}`)}`, ...flags]);
  await until('a member', () => running.output.includes('ready to serve client requests'));
  return { endpoints: client, url: `${client}/ui/`, async end() {
    await running.end();
    fs.rmSync(directory, { recursive: true });
  } };
}

/** A cluster of one member with these flags. */
const member = async (...flags) => memberOf([await freeUrl()], 0, flags);

/** The members of a cluster of three. */
async function three() {
  const peers = await Promise.all([0, 1, 2].map(freeUrl));
  return Promise.all(peers.map((_, place) => memberOf(peers, place, [])));
}

/** A cluster of three from `kontiki init`, with the address at which `kontiki console` relays its console. */
async function secured(store) {
  const directory = fs.mkdtempSync(path.join(os.tmpdir(), 'kontiki-console-'));
  const [cluster, backups] = ['cluster', 'backups'].map(name => path.join(directory, name));
  fs.mkdirSync(backups);
  // Each member needs three consecutive ports. These are below the range of ephemeral ports.
  const first = 20000 + 9 * Math.floor(Math.random() * 1000);
  const addresses = [0, 3, 6].map(offset => `127.0.0.1:${first + offset}`);
  execFileSync(program, ['init', '--in-place', `--store=${store}`, `--dir=${cluster}`, `--backup-to=${backups}`, ...addresses]);
  const [command, file] = store === 'etcd' ? ['server', 'kontiki.yaml'] : ['store', 'store.yaml'];
  const members = ['m0', 'm1', 'm2'].map(name => start([command, '--config-file', path.join(cluster, 'members', name, file)]));
  const admin = path.join(cluster, 'clients', 'admin');
  const run = (...args) => new Promise(yes => execFile(program, [...args, '--profile', admin], (error, output) => yes(error ? null : output)));
  await until('a healthy cluster', () => run('status'), 60000);
  const relay = start(['console', '--no-open', '--profile', admin]);
  const url = await until('the console', () => /http:\S+\/ui\//.exec(relay.output)?.[0]);
  return { url, origin: `https://${addresses[0]}`, admin, members, run, async end() {
    await Promise.all([relay, ...members].map(one => one.end()));
    fs.rmSync(directory, { recursive: true });
  } };
}

/** Waits until a console shows a state. */
const inState = (page, word) => page.locator('.bar .state', { hasText: word }).waitFor();

/** Saves a picture of the page, if PICTURES names a folder. */
async function picture(page, name) {
  if (!process.env.PICTURES) return;
  await sleep(5000); // until the notices are gone
  await page.screenshot({ path: path.join(process.env.PICTURES, `${name}.png`) });
}

/** Runs a command of `kontiki ctl` or `kontiki tenant`, and returns what it prints, whatever its exit code is. */
const command = name => ({ endpoints }, ...args) => new Promise((yes, no) => {
  const child = execFile(program, [name, '--endpoints', endpoints, ...args], (error, output, errors) => {
    if (error && !output) no(new Error(errors));
    else yes(output);
  });
  child.stdin.end();
});

const [ctl, tenant] = ['ctl', 'tenant'].map(command);

module.exports = { ctl, demo, inState, member, picture, secured, tenant, three, until };
