// @ts-check
// Members that stop, retire or are absent, from `v1/lives`. Pure functions.

/**
 * @typedef {object} Life
 * @property {string} node
 * @property {number} epoch
 * @property {string} state `alive`, `stopping`, `stopped`, `down` or `retiring`
 * @property {string} [since]
 * @property {string} [back_by]
 * @property {string} [zone]
 * @property {string} [domain]
 * @property {string[]} [carried_by]
 * @property {boolean} ephemeral
 */

/**
 * Whether a member has stopped, and should be back by now.
 * @param {Life} life
 * @param {number} now
 */
export function isOverdue({ state, back_by: backBy, ephemeral }, now) {
  return state === 'stopped' && !ephemeral && backBy !== undefined && Date.parse(backBy) <= now;
}

/**
 * The members of a zone that have stopped or are down, and have no row among the running members.
 * @param {Iterable<Life>} lives
 * @param {string | null | undefined} zone
 * @param {Set<string>} listed the names of the members that have a row
 */
export function absentOf(lives, zone, listed) {
  const near = [...lives].filter((life) => !zone || life.zone === undefined || life.zone === zone);
  return near.filter(({ node, state }) => (state === 'stopped' || state === 'down') && !listed.has(node));
}

/**
 * What an operator can do about a member that is missed.
 * @param {Life} life
 */
export const remedy = ({ node }) => `start it, or run \`bellwether forget ${node}\``;
