// Writes generated patterns with what JavaScript makes of them, as JSON: patterns.mjs FILE
import { writeFileSync } from 'node:fs';

const PARTS = String.raw`a b A 1 _ - , / < > & ~ : # é . ^ $ | * + ? *? ( ( ) ) (?: (?= (?! (?<n> [ [ [^ ] ] ] { } {2} {1,} {0,2}
  a-z +-- && -- \d \D \w \W \s \S \b \B \t \n \r \v \f \0 \01 \cJ \c \c1 \x41 \x4 \u00e9 \u2028 \u00 \< \> \- \[ \] \{ \/ \\ \. \_
  \a \e \k \é`.split(/\s+/);
// Without the flag `u`, these have a meaning that nobody wants.
const NEED_FLAG = String.raw`😀 \p{L} \P{Lu} \p{Script=Greek} \u{1F600} \ud83d\ude00 [\ud800-\udfff] [^\0-\ud7ff\ue000]`.split(' ');
// Without the flag `u`, these are plain characters. Nodes read them as the syntax that they are in other dialects.
const OF_OTHER_DIALECTS = /\[(\^?|.*\[.*)\].*\]|\\[dws]--|--\\[dws]|\\a/i;
const LETTERS = [...'aaabbAcek12_-,./<>&~:#éπ[]{}\\ \t\n\r\v\0\x01\b\x11\x85\u00a0\u2028\ufeff\ue000'];

let state = 1;
/** @param {number} limit */
function below(limit) {
  state = (state * 48271) % 2147483647;
  return state % limit;
}

/** @param {string[]} parts @param {number} most */
function some(parts, most) {
  return Array.from({ length: below(most + 1) }, () => parts[below(parts.length)]);
}

/** @param {string} pattern @param {string} flags */
function compiled(pattern, flags) {
  try {
    return new RegExp(pattern, flags);
  } catch {
    return undefined;
  }
}

const cases = [];
while (cases.length < 20000) {
  const parts = some([...PARTS, ...NEED_FLAG], 6);
  const pattern = [parts.join(''), `^${parts.join('')}$`, `^[${parts.join('')}]+$`][below(3)];
  const lenient = parts.some((part) => NEED_FLAG.includes(part)) || OF_OTHER_DIALECTS.test(pattern) ? undefined : compiled(pattern, '');
  const expression = compiled(pattern, 'u') ?? lenient;
  if (expression) {
    // Node.js finds `\B` between the halves of a character, which the standard does not.
    const letters = expression.unicode && !pattern.includes('\\B') ? [...LETTERS, '😀'] : LETTERS;
    const texts = Array.from({ length: 12 }, (_, nth) => some(nth % 2 ? letters : [...pattern], 3).join(''));
    const asked = texts.filter((text) => letters.includes('😀') || !text.includes('😀'));
    cases.push([pattern, asked.map((text) => [text, expression.test(text)])]);
  }
}
writeFileSync(process.argv[2], JSON.stringify(cases));
