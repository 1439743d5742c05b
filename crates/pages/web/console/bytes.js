/**
 * Keys and values are bytes. Here they are strings with one character for each byte, which sort like the keys of a
 * member and go into base64 directly.
 *
 * @typedef {string} Bytes
 */

/** @param {Bytes} bytes */
export const toBase64 = (bytes) => btoa(bytes);

/** @param {string | undefined} text */
export const fromBase64 = (text) => (text ? atob(text) : "");

/** @param {string} text @returns {Bytes} */
export function fromText(text) {
  let bytes = "";
  for (const byte of new TextEncoder().encode(text)) bytes += String.fromCharCode(byte);
  return bytes;
}

/** @param {Bytes} bytes */
export const toArray = (bytes) => Uint8Array.from(bytes, (character) => character.charCodeAt(0));

/**
 * The text, or null if the bytes are none.
 *
 * @param {Bytes} bytes
 */
export function toText(bytes) {
  try {
    return new TextDecoder("utf-8", { fatal: true, ignoreBOM: true }).decode(toArray(bytes));
  } catch {
    return null;
  }
}

/** What cannot be seen, changes the direction of the text, or looks like a space; and more marks on one letter than a language has. */
const HIDDEN = /(?! )[\p{C}\p{Z}\p{Default_Ignorable_Code_Point}\u2800]|(?<=\p{M}{3})\p{M}|^ | $|(?<= ) /gu;

/**
 * A key for people, on one line. What cannot be seen is written as \x00, and a backslash is doubled, so no key looks like another.
 *
 * @param {Bytes} bytes
 * @param {number} [most] a longer key is shown by its beginning and its end
 * @returns {string}
 */
export function shown(bytes, most = 160) {
  const doubled = bytes.replaceAll("\\", "\\\\");
  const text = toText(doubled) ?? doubled.replace(/[\x80-\xff]/g, escaped);
  const letters = [...text.replace(HIDDEN, (character) => [...fromText(character)].map(escaped).join(""))];
  if (letters.length <= most) return letters.join("");
  return `${letters.slice(0, most * 0.7).join("")}…${letters.slice(-most * 0.2).join("")} (${bytes.length.toLocaleString("en")} bytes)`;
}

/** @param {string} character */
const escaped = (character) => `\\x${character.charCodeAt(0).toString(16).padStart(2, "0")}`;

/**
 * The first key after all keys with this prefix. "\0" stands for the end of all keys, as in the API.
 *
 * @param {Bytes} prefix
 * @returns {Bytes}
 */
export function prefixEnd(prefix) {
  const kept = prefix.replace(/\xff+$/, "");
  if (!kept) return "\0";
  return kept.slice(0, -1) + String.fromCharCode(kept.charCodeAt(kept.length - 1) + 1);
}

/**
 * For addresses: each byte that is no plain character as %00.
 *
 * @param {Bytes} bytes
 */
export function toAddress(bytes) {
  return bytes.replace(/[^A-Za-z0-9/._~-]/g, (byte) => `%${byte.charCodeAt(0).toString(16).padStart(2, "0")}`);
}

/** @param {string} address @returns {Bytes} */
export function fromAddress(address) {
  const plain = address.replace(/%([0-9a-f]{2})/gi, (_, digits) => String.fromCharCode(parseInt(digits, 16)));
  return /^[\0-\xff]*$/.test(plain) ? plain : fromText(plain);
}
