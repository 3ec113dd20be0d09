// @ts-check
// Whether this page reaches its node, and what a panel says while it does not.

/** @typedef {{state: import('./event_stream.js').State | 'connecting', since: number, words: string}} Connection */

export const LOADING = 'Loading…';

/** @type {Record<string, string>} */
const NOTES = {
  connecting: LOADING,
  lost: 'Unknown: this page has lost its connection to its node.',
  refused: 'Unknown: the node has refused this page.',
};

/** @type {Connection} */
export const connection = { state: 'connecting', since: Date.now(), words: '' };

export const isConnected = () => connection.state === 'open';

/**
 * The words of a panel about the present. Without a connection they may no longer be true, so the note says that instead.
 * @param {string} words
 */
export const whileConnected = (words) => NOTES[connection.state] ?? words;
