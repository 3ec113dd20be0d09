// @ts-check
// The services of the mesh: a row for each, which opens to its hosts.

import { linkTo } from './address.js';
import { createBadge } from './badge.js';
import { Children, bodyOf, byId, make, setAttribute, setHidden, setText, setWords, tableRow } from './dom.js';
import { clock, count, list, plural, tagsText } from './format.js';
import { Loader } from './loader.js';
import { getJson } from './node.js';

/**
 * @typedef {'healthy' | 'unknown' | 'degraded' | 'silent' | 'unhealthy'} Status
 * @typedef {{node: string, reporting_node: string, status: Status, since: string | null, last_report: string | null,
 *   details?: Record<string, unknown>, tags?: Record<string, string>}} Host
 * @typedef {{service: string, status: Status, hosts: Host[]} & Record<Status, number>} Service
 */

/**
 * The colour of each status, as the state of a member, and its symbol. The worst status is the last.
 * @type {Record<Status, [string, string]>}
 */
const LOOKS = { healthy: ['healthy', '●'], unknown: ['unknown', '?'], degraded: ['degraded', '▲'], silent: ['failed', '✕'], unhealthy: ['failed', '✕'] };
const RANKS = Object.keys(LOOKS);
/** @type {Status[]} */
const COUNTED = ['healthy', 'degraded', 'unhealthy', 'silent', 'unknown'];

export class Services {
  /** @type {Loader<{services: Service[], missing: string[], joining?: boolean, unreached_zones?: string[]}>} */
  #listing;
  /**
   * The name of the service whose hosts are shown, and these hosts.
   * @type {{name: string, hosts: Host[]} | null}
   */
  #opened = null;
  /** @type {Children<Service & {isOpen: boolean}>} */
  #rows = new Children(bodyOf('services-table'), ({ service }) => createService(() => this.#open(service)));
  #hostRows = new Children(bodyOf('service-hosts-table'), createHost);
  #invalidate;

  /** @param {() => void} invalidate */
  constructor(invalidate) {
    this.#invalidate = invalidate;
    this.#listing = new Loader('services', async (get) => {
      const [listing] = await Promise.all([get('v1/services?brief'), this.#loadOpened(get)]);
      listing.services.sort((/** @type {Service} */ a, /** @type {Service} */ b) => RANKS.indexOf(b.status) - RANKS.indexOf(a.status));
      return listing;
    }, invalidate);
  }

  /** The worst first, without their healthy hosts. */
  get known() {
    return this.#listing.data?.services ?? [];
  }

  load() {
    return this.#listing.load();
  }

  /** @param {(path: string) => Promise<any>} get */
  async #loadOpened(get) {
    const opened = this.#opened;
    if (opened === null) return;
    // A comma separates names in the query.
    const query = opened.name.includes(',') ? '' : `?names=${encodeURIComponent(opened.name)}`;
    /** @type {{services: Service[]}} */
    const { services } = await get(`v1/services${query}`);
    opened.hosts = services.find(({ service }) => service === opened.name)?.hosts ?? [];
  }

  /**
   * Shows the hosts of a service, or hides them again.
   * @param {string} name
   */
  async #open(name) {
    this.#opened = this.#opened?.name === name ? null : { name, hosts: this.known.find(({ service }) => service === name)?.hosts ?? [] };
    this.show();
    // The next load reports an error.
    await this.#loadOpened(getJson).catch(() => {});
    this.#invalidate();
  }

  show() {
    const { missing = [], joining: isJoining = false, unreached_zones: unreachedZones = [] } = this.#listing.data ?? {};
    const opened = this.#opened;
    this.#rows.show(this.known.map((service) => ({ ...service, isOpen: service.service === opened?.name })), ({ service }) => service);
    this.#hostRows.show(opened?.hosts ?? [], (host) => `${host.reporting_node} ${host.node}`);
    setHidden(byId('services-table'), this.known.length === 0);
    setHidden(byId('service-hosts'), opened === null);
    setText(byId('service-hosts-title'), `Hosts of ${opened?.name ?? ''}`);
    const failing = this.known.filter(isFailing).length;
    const unknown = this.known.filter((service) => service.unknown > 0).length;
    const isComplete = unknown === 0 && missing.length + unreachedZones.length === 0 && !isJoining;
    const counts = [plural(this.known.length, 'service')];
    if (failing > 0 || isComplete) counts.push(`${failing === 0 ? 'none' : count(failing)} failing`);
    if (unknown > 0) counts.push(`${count(unknown)} of unknown health on some host`);
    let words = `${counts.join(', ')}. Select one to see its hosts.`;
    if (this.known.length === 0) words = isComplete ? 'No service reports its health, and no host has checks.' : 'No service is known.';
    if (missing.length > 0) words += ` No answer from ${list(missing)}.`;
    if (unreachedZones.length > 0) words += ` Zones that this node does not reach were not asked: ${list(unreachedZones)}.`;
    if (isJoining) words += ' This host has not joined its mesh yet, and may not know all hosts.';
    setText(byId('services-note'), this.#listing.note(words));
  }
}

/** @param {{status: Status}} of */
const isFailing = ({ status }) => status === 'unhealthy' || status === 'silent';

/**
 * The hosts on which a service has its worst status.
 * @param {Service} service
 */
const worstHosts = ({ hosts, status }) => hosts.filter((host) => host.status === status);

/**
 * @param {{update: (colour: string, look: [string, string]) => void}} badge
 * @param {Status} status
 */
function showStatus(badge, status) {
  const [colour, symbol] = LOOKS[status] ?? LOOKS.unknown;
  badge.update(colour, [symbol, status]);
}

/** @param {() => void} onOpen */
function createService(onOpen) {
  const { element, cells } = tableRow(['State', 'Service', 'Hosts', 'Where']);
  const [state, name, hosts, where] = cells;
  const badge = createBadge();
  state.append(badge.element);
  const button = make('button', { type: 'button', class: 'choose' });
  button.addEventListener('click', onOpen);
  name.append(button);
  return {
    element,
    /** @param {Service & {isOpen: boolean}} service */
    update(service) {
      setAttribute(element, 'data-service', service.service);
      setAttribute(element, 'data-state', isFailing(service) ? 'down' : null);
      showStatus(badge, service.status);
      setText(button, service.service);
      setAttribute(button, 'aria-expanded', service.isOpen ? 'true' : 'false');
      setText(hosts, COUNTED.filter((status) => service[status] > 0).map((status) => `${count(service[status])} ${status}`).join(', '));
      setText(where, list(worstHosts(service).map(({ node }) => node)));
    },
  };
}

function createHost() {
  const { element, cells } = tableRow(['State', 'Host', 'Since', 'Last report', 'Tags', 'Details']);
  const [state, name, since, last, tags, details] = cells;
  const link = name.appendChild(make('a'));
  const badge = createBadge();
  state.append(badge.element);
  return {
    element,
    /** @param {Host} host */
    update(host) {
      showStatus(badge, host.status);
      setText(link, host.node);
      setAttribute(link, 'href', linkTo('story', { host: host.reporting_node }));
      setText(since, host.since === null ? '–' : clock(host.since));
      setText(last, host.last_report === null ? '–' : clock(host.last_report));
      setText(tags, tagsText(host.tags));
      const shown = Object.entries(host.details ?? {}).filter(([key]) => key !== 'interval_ms');
      const words = shown.map(([key, value]) => (key === 'output' ? String(value) : `${key}: ${JSON.stringify(value)}`));
      setWords(details, host.last_report === null ? `${host.reporting_node} does not answer` : words.join(', '));
    },
  };
}
