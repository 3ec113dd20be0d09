// @ts-check
// The form that publishes a test message. It offers the instances in which the visitor may publish, and is hidden if there
// are none.

import { byId, elementById, inputById, make, selectById, setAttribute, setHidden, setWords } from './dom.js';
import { Refused, getJson, request } from './node.js';
import { failureOf, onSend } from './sending.js';

export class PublishForm {
  #instance = selectById('publish-instance');

  constructor() {
    onSend(elementById('publish-send', HTMLButtonElement), () => this.#publish());
  }

  /** Asks the node where the visitor may publish. */
  async load() {
    /** @type {string[]} */
    let instances;
    try {
      ({ instances } = await getJson('v1/publish'));
    } catch {
      return; // The next request will try again.
    }
    const chosen = this.#instance.value;
    const offered = [...this.#instance.options].map((option) => option.value);
    if (offered.join() !== instances.join()) {
      this.#instance.replaceChildren(...instances.map((name) => make('option', { value: name }, name)));
      if (instances.includes(chosen)) this.#instance.value = chosen;
    }
    setHidden(byId('publish'), instances.length === 0);
  }

  async #publish() {
    const text = elementById('publish-payload', HTMLTextAreaElement).value;
    const type = isJson(text) ? 'application/json' : 'text/plain';
    const message = { instance: this.#instance.value, topic: inputById('publish-topic').value.trim(), text, content_type: type };
    show('Publishing…');
    try {
      // As a line, and not with the topic in the path, which a proxy may change.
      const headers = { 'content-type': 'application/x-ndjson' };
      const response = await request('v1/publish', { method: 'POST', headers, body: JSON.stringify(message) });
      const [answer] = (await response.text()).split('\n');
      const { id, warning, error, reason } = JSON.parse(answer);
      if (error) throw new Refused(response.status, error, reason);
      if (warning) show(`Published as ${type}: ${id}. Warning: ${warning}`, 'missing');
      else show(`Published as ${type}: ${id}`);
    } catch (err) {
      show(failureOf('published', err), 'error');
    }
  }
}

/** @param {string} words */
function show(words, kind = 'muted') {
  setWords(byId('publish-answer'), words);
  setAttribute(byId('publish-answer'), 'class', kind);
}

/**
 * Only an object or a list counts, as for other messages without a type.
 * @param {string} text
 */
function isJson(text) {
  try {
    return /^\s*[{[]/.test(text) && JSON.parse(text) !== null;
  } catch {
    return false;
  }
}
