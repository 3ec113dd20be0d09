// @ts-check
// Turns replayed messages into the lines of a host's story. Pure functions.

/**
 * @typedef {{id: string, event: string, timestamp: string, originating_node: string, reporting_node: string, payload: any,
 *   record?: {text: string, level: string | null, program: string | null, time?: string, matched?: string, continues?: boolean}}} Message
 * @typedef {{id: string, at: number, kind: string, host: string, node: string, level: string, source: string, words: string, alert?: string}} Line
 *   `host` is its origin, and `node` has published it
 * @typedef {(message: Message) => Line[]} Reader takes the messages of one replay, oldest first
 */

/** Longer texts lose their middle, since a traceback may name its cause at either end. `bellwether logs` prints them whole. */
const MAX_CHARACTERS = 2000;
/** A later line of an error gets a row of its own: its first line may not have matched the search. */
const JOINS_WITHIN_MS = 2000;

const HEALTH_LEVELS = new Map([['healthy', 'good'], ['degraded', 'warning'], ['unknown', 'warning']]);
const NODE_EVENTS = new Map([
  ['joined', ['good', 'has joined the mesh']],
  ['reconnected', ['good', 'is back']],
  ['left', ['info', 'has stopped']],
  ['down', ['critical', 'is down']],
]);
const NOTICES = new Map([['trigger', 'the alert'], ['update', 'a change'], ['acknowledge', 'the acknowledgement'], ['resolve', 'the end']]);

/**
 * A field of a payload as text. Any program may publish anything with any event tag.
 * @param {unknown} value
 */
function textOf(value) {
  const text = typeof value === 'string' ? value : JSON.stringify(value ?? undefined) ?? '';
  return text.length > MAX_CHARACTERS ? `${text.slice(0, MAX_CHARACTERS / 2)}…${text.slice(-MAX_CHARACTERS / 2)}` : text;
}

/** @param {unknown} detail */
const after = (detail) => (detail ? `: ${textOf(detail)}` : '');

/**
 * @param {Message} message
 * @param {string} kind
 * @param {{level: unknown, source: unknown, words: unknown, alert?: string}} about
 * @returns {Line}
 */
const line = ({ id, timestamp, record, originating_node: host, reporting_node: node }, kind, { level, source, words, alert }) => (
  { id, at: Date.parse(record?.time ?? timestamp), kind, host, node, level: textOf(level), source: textOf(source), words: textOf(words), alert }
);

/**
 * Reads logs. The further lines of an error are added to its row, so that a traceback is read from the top.
 * @returns {Reader}
 */
export function logReader() {
  /** @type {Map<string, Line>} the last error, by host and program */
  const errors = new Map();
  return (message) => {
    const { level, program, text, matched, continues } = message.record ?? {};
    const read = line(message, 'log', { level, source: program, words: matched ? `${text} [${matched}]` : text });
    const key = `${read.host} ${read.source}`;
    const error = errors.get(key);
    if (continues && error && read.at - error.at < JOINS_WITHIN_MS) {
      error.words += `\n${read.words}`;
      return [];
    }
    if (level === 'error' || level === 'critical') errors.set(key, read);
    return [read];
  };
}

/**
 * Reads changes of health, and starts: the first message of an epoch tells a start also if no other node has seen it.
 * @param {string} host
 * @returns {Reader}
 */
export function healthReader(host) {
  /** @type {Map<string, string>} */
  const statuses = new Map();
  return (message) => {
    const { event, payload } = message;
    const lines = message.id.endsWith('/1') ? [line(message, 'node', { level: 'info', source: host, words: `${host} has started` })] : [];
    if (payload?.node !== host || !['node_health_updated', 'component_health_updated'].includes(event)) return lines;
    // The node reports its own health once more under this name.
    if (payload.component === 'health_checker') return lines;
    const [name, status] = [textOf(payload.component ?? host), textOf(payload.status)];
    const before = statuses.get(`${event} ${name}`) ?? 'healthy';
    statuses.set(`${event} ${name}`, status);
    if (status === before) return lines;
    const failed = Object.entries(payload.checks ?? {}).filter(([, result]) => result !== 'pass').map(([check]) => check);
    const why = status === 'healthy' ? '' : after(payload.details?.output ?? failed.join(', '));
    return [...lines, line(message, 'health', { level: HEALTH_LEVELS.get(status) ?? 'error', source: name, words: `${name} is ${status}${why}` })];
  };
}

/**
 * Reads how the node of a host, and its processes, have come and gone.
 * @param {string} host
 * @returns {Reader}
 */
export const lifeReader = (host) => (message) => {
  const { event, payload, reporting_node: witness } = message;
  if (payload?.node !== host) return [];
  const what = textOf(payload.event);
  if (event === 'process_lifecycle_event') {
    const source = payload.name ?? payload.pid;
    return [line(message, 'process', { level: what === 'crashed' ? 'error' : 'info', source, words: `${what}${after(payload.reason)}` })];
  }
  const [level, words] = NODE_EVENTS.get(what) ?? ['info', `is ${what}`];
  return [line(message, 'node', { level, source: host, words: `${host} ${words}, as ${witness} sees it` })];
};

/**
 * Such as `on-call was told of the alert`.
 * @param {{recipient: string, notice: string, status: string, error_reason?: string | null}} notification
 */
function toldWords({ recipient, notice, status, error_reason: reason }) {
  const what = NOTICES.get(notice) ?? 'the alert';
  if (status === 'sent' || status === 'delivered') return `${textOf(recipient)} was told of ${what}`;
  return `${textOf(recipient)} was not told of ${what} (${textOf(reason ?? status)})`;
}

/**
 * Reads the alerts of a host among those of the mesh, with what people and on-call services have done about them.
 * @param {string} host
 * @param {Map<string, string>} titles by id, the alerts of the host that may be older than the replay
 * @returns {Reader}
 */
export function alertReader(host, titles) {
  /** @type {Map<string, unknown>} */
  const severities = new Map();
  return (message) => {
    const { event, payload } = message;
    const alert = textOf(payload?.alert_id ?? payload?.original_alert_id ?? message.id);
    const title = titles.get(alert);
    switch (event) {
      case 'notification_status': {
        if (!(Array.isArray(payload?.nodes) ? payload.nodes.includes(host) : title)) return [];
        const level = payload.status === 'failed' ? 'error' : 'info';
        return [line(message, 'page', { alert, level, source: payload.recipient, words: `${toldWords(payload)}${after(title ?? payload.alert_key)}` })];
      }
      case 'alert_acknowledged': {
        if (!title) return [];
        const note = payload.resolution ?? payload.ack_note;
        const words = `${payload.resolution ? 'Resolved' : 'Acknowledged'}: ${title}${note ? ` (${textOf(note)})` : ''}`;
        return [line(message, 'alert', { alert, level: 'info', source: payload.ack_by, words })];
      }
      case 'alert_escalated':
        if (!title) return [];
        return [line(message, 'alert', { alert, level: 'warning', source: payload.escalated_by, words: `Escalated: ${title} (${textOf(payload.escalation_reason)})` })];
      default: {
        const level = payload?.severity ?? 'info';
        // An alert is repeated for as long as it lasts.
        if ((payload?.node ?? message.originating_node) !== host || severities.get(alert) === level) return [];
        const raised = line(message, 'alert', { alert, level, source: payload?.alert_type, words: payload?.title ?? payload });
        // After a recovery, the host may get the same alert again.
        if (level === 'info') severities.clear();
        severities.set(alert, level);
        titles.set(alert, raised.words);
        return [raised];
      }
    }
  };
}

/**
 * Whether a line has a text, which is case-sensitive if it has a capital letter, as in the node's search of logs.
 * @param {Line} line
 * @param {string} text
 */
export function hasText({ source, words }, text) {
  const all = `${source} ${words}`;
  return (text === text.toLowerCase() ? all.toLowerCase() : all).includes(text);
}
