/** Numbers as people read them. */

/** An ID as the command line shows it. @param {string} id */
export const hex = (id) => BigInt(id || 0).toString(16);

/** As `kontiki ctl` writes it. @param {number} bytes */
export function size(bytes) {
  const names = ["B", "kB", "MB", "GB", "TB", "PB"];
  if (bytes < 10) return `${bytes} B`;
  const exponent = Math.floor(Math.log10(bytes) / 3 + 1e-12);
  const value = Math.floor((bytes / 1000 ** exponent) * 10 + 0.5) / 10;
  return `${value.toFixed(value < 10 ? 1 : 0)} ${names[exponent]}`;
}

/** The units in which operators enter limits, largest first. @type {[string, bigint][]} */
const LIMIT_UNITS = [
  ["TiB", 2n ** 40n], ["TB", 10n ** 12n], ["GiB", 2n ** 30n], ["GB", 10n ** 9n],
  ["MiB", 2n ** 20n], ["MB", 10n ** 6n], ["KiB", 2n ** 10n], ["kB", 10n ** 3n],
];

/** A quota, in the unit that gives the shortest exact number, as the commands print it. @param {number} bytes */
export function exactSize(bytes) {
  const exact = BigInt(bytes);
  const candidates = LIMIT_UNITS.flatMap(([name, unit]) => {
    const hundredths = (exact * 100n + unit - 1n) / unit;
    const isExact = exact >= unit && (hundredths * unit) / 100n === exact;
    return isExact ? [{ number: String(Number(hundredths) / 100), name }] : [];
  });
  const [best] = candidates.sort((a, b) => a.number.length - b.number.length);
  return best ? `${best.number} ${best.name}` : `${bytes} B`;
}

/** A size in binary units if its quota is shown in those. @param {number} bytes @param {number} quota */
export function sizeLike(bytes, quota) {
  const unit = LIMIT_UNITS.find(([name, length]) => name.endsWith("iB") && bytes >= length);
  if (!unit || !exactSize(quota).endsWith("iB")) return size(bytes);
  const value = bytes / Number(unit[1]);
  return `${value.toFixed(value < 10 ? 1 : 0)} ${unit[0]}`;
}

/** @param {number} number */
export const whole = (number) => Math.round(number).toLocaleString("en");

/** A rate: small ones with one digit. @param {number} number */
export const rate = (number) => (number > 0 && number < 9.95 ? number.toFixed(1) : whole(number));

/** A short time. @param {number | null} seconds */
export function time(seconds) {
  if (seconds === null) return "–";
  if (!Number.isFinite(seconds)) return "very long";
  const milliseconds = seconds * 1000;
  if (milliseconds < 1) return `${Math.round(milliseconds * 1000)} µs`;
  if (milliseconds < 1000) return `${milliseconds < 10 ? Number(milliseconds.toFixed(1)) : Math.round(milliseconds)} ms`;
  return `${Number(seconds.toFixed(1))} s`;
}

/** A long time, such as the rest of a lease. @param {number} seconds @param {1 | 2} [parts] */
export function span(seconds, parts = 2) {
  const units = /** @type {const} */ ([[86400, "d"], [3600, "h"], [60, "min"], [1, "s"]]);
  const place = units.findIndex(([length]) => seconds >= length);
  if (place < 0) return "0 s";
  const [length, name] = units[place];
  const rest = units[place + 1];
  const after = rest && parts === 2 ? Math.floor((seconds % length) / rest[0]) : 0;
  return `${Math.floor(seconds / length)} ${name}${after ? ` ${after} ${rest[1]}` : ""}`;
}

/** The time of day. @param {Date} date */
export const clock = (date) => date.toLocaleTimeString("en-GB");
