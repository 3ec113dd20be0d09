// @ts-check
// A client for Bellwether, for browsers and Node.js. bellwether.d.ts describes its use. Licence: Apache-2.0.

/** @import * as Api from './bellwether.js' */

/** Publishes and requests that wait for their answers. A further call fails with `busy`. */
const MAX_CALLS = 256;
/** Unread messages of a subscription, as in a frozen tab. Further messages wait at the node, which reports an overflow as a gap. */
const CREDIT = 256;
/** Feeds whose last message a subscription remembers, to drop duplicates. Beyond it, the feed that was idle longest is forgotten. */
const MAX_FEEDS = 4096;
/** The frames and the length of a list. A node takes 256 frames in 64 KiB, and each unit of a text has up to three bytes. */
const LIST_FRAMES = 256;
const LIST_LENGTH = 20_000;
/** A dead line is noticed after one to two times this. */
const PING_MS = 15_000;
/** The wait for a pong after the browser has hinted that the line may be dead. */
const PROBE_MS = 3000;
/** Long enough to notice a dead line and to publish again. Nodes remember idempotency keys for two minutes. */
const PUBLISH_MS = 60_000;
const REQUEST_MS = 10_000;
/** The messages that a user may publish in a second, and at once, unless the token says otherwise. */
const USER_RATE = 20;
const FIRST_PAUSE_MS = 1000;
const LONGEST_PAUSE_MS = 10_000;
/** A longer timer would overflow, and fire at once. */
const LONGEST_TIMER_MS = 2 ** 31 - 1;

/**
 * @typedef {Record<string, any>} Frame
 * @typedef {{text: string, number: number, name: string, spacingMs: number, renewAt: number}} Token
 * @typedef {{id: string, line: Line, isResumed: boolean, unpaid: number, report?: Frame, awaited: Set<string>,
 *   room?: {people: Map<string, object[]>, missing: string[]}}} Leg A subscription on one line. It has caught up after the `awaited` ops.
 * @typedef {{ref: string, json: string, isRequest: boolean, timeoutMs: number, madeAt: number, owner?: string, line?: Line, firstSentAt?: number, isRepeated?: boolean,
 *   isPublished?: boolean, settle: (outcome: any) => void}} Call A publish or a request. It waits for its answer on `line`.
 */

/** @implements {Api.BellwetherError} */
export class BellwetherError extends Error {
  name = 'BellwetherError';

  /** @param {string} reason @param {string} message */
  constructor(reason, message) {
    super(message);
    this.reason = reason;
  }
}

class Emitter {
  /** Vue wraps objects without a tag in a Proxy, through which private fields cannot be read. */
  [Symbol.toStringTag] = 'Bellwether';
  #handlers;

  /** @param {string[]} names */
  constructor(names) {
    this.#handlers = new Map(names.map((name) => [name, /** @type {Set<(value: any) => void>} */ (new Set())]));
  }

  /** @param {string} name @param {(value: any) => void} handler */
  on(name, handler) {
    if (!this.#handlers.get(name)?.add(handler)) throw new TypeError(`no event '${name}'; use ${[...this.#handlers.keys()].join(', ')}`);
    return this;
  }

  /** @param {string} name @param {(value: any) => void} handler */
  off(name, handler) {
    this.#handlers.get(name)?.delete(handler);
    return this;
  }

  /** A handler that throws stops neither other handlers nor later messages. @param {string} name @param {unknown} [value] */
  emit(name, value) {
    const handlers = [...(this.#handlers.get(name) ?? [])];
    if (name === 'error' && !handlers.length) console.error(value);
    for (const handler of handlers) {
      try {
        const result = /** @type {unknown} */ (handler(value));
        if (result) Promise.resolve(result).catch(console.error);
      } catch (error) {
        console.error(error);
      }
    }
  }
}

/** @implements {Api.Bellwether} */
export class Bellwether extends Emitter {
  #urls;
  #getToken;
  #pingMs;
  /** The pings that may stay unanswered. A large message looks like silence, so each silent line raises it, until a line has caught up. */
  #patience = 1;
  /** Makes the idempotency keys and the inbox unique. `crypto.randomUUID` would need HTTPS. */
  #series = Array.from(crypto.getRandomValues(new Uint32Array(4)), (part) => part.toString(36)).join('-');
  /** Numbers calls, subscriptions and tokens, in the order of their creation. */
  #count = 0;
  #status = /** @type {Api.Status} */ ({ state: 'disconnected', missing: [] });
  /** @type {AbortController | undefined} */ #running;
  /** @type {Token | undefined} */ #token;
  /** The name in the last token. Unknown from `connect` until the next token. @type {string | undefined} */ #owner;
  /** The line for new subscriptions and calls. Earlier lines stay open until nothing uses them. @type {Line | undefined} */ #line;
  /** @type {Set<Line>} */ #lines = new Set();
  /** @type {Set<Subscription>} */ #subscriptions = new Set();
  /** @type {Subscription | undefined} */ #inbox;
  /** By `ref`, the oldest first. @type {Map<string, Call>} */ #calls = new Map();
  /** The calls that need a line, the oldest first. @type {Set<Call>} */ #unsent = new Set();
  #isUpdateDue = false;
  /** Runs while the last call that was sent uses up the user's rate. @type {ReturnType<typeof setTimeout> | undefined} */ #spacing;

  /** @param {string | string[]} addresses @param {Api.Options} options */
  constructor(addresses, { getToken, pingMs = PING_MS } = {}) {
    super(['state']);
    const list = [addresses].flat();
    if (!list.length) throw new TypeError('the list of addresses is empty');
    const toUrl = (/** @type {string} */ address) => new URL(address.replace(/\/?$/, '/v1/socket'), globalThis.location?.href);
    const isServerRendering = !globalThis.location && list.some((address) => /^([./]|$)/.test(address));
    this.#urls = isServerRendering ? [] : list.map((address) => toUrl(address).href.replace(/^ws/, 'http'));
    this.#getToken = getToken;
    this.#pingMs = pingMs;
  }

  get state() {
    return this.#status.state;
  }

  connect() {
    if (this.#running || !this.#urls.length) return this;
    this.#owner = undefined;
    this.#start();
    this.#report('connecting');
    return this;
  }

  disconnect() {
    this.#stop('disconnected');
  }

  /** @param {string} pattern @param {Api.SubscribeOptions} options */
  subscribe(pattern, options = {}) {
    const subscription = new Subscription(this, pattern, options, ++this.#count, () => this.#updateSoon());
    this.#subscriptions.add(subscription);
    this.#updateSoon();
    return subscription;
  }

  /** @param {string} topic @param {unknown} payload @param {Api.PublishOptions} options */
  publish(topic, payload, { event, timeoutMs = PUBLISH_MS } = {}) {
    return this.#call(topic, { payload, event }, timeoutMs, false);
  }

  /** @param {string} topic @param {unknown} payload @param {Api.PublishOptions} options */
  request(topic, payload, { event, timeoutMs = REQUEST_MS } = {}) {
    return this.#call(topic, { payload, event }, timeoutMs, true);
  }

  /** Connects at once, whatever an earlier attempt waits for, and follows the events of the browser. */
  #start() {
    this.#running?.abort();
    const { signal } = (this.#running = new AbortController());
    for (const line of this.#lines) line.close();
    this.#stayConnected(signal);

    /** @type {(name: string, handler: (event: any) => void) => void} */
    const on = (name, handler) => globalThis.addEventListener?.(name, handler, { signal, capture: true });
    // Chromium freezes a page that was left, with its sockets open. Until then, the page's own handlers may publish.
    on('pagehide', () => on('freeze', () => this.#lines.forEach((line) => line.close('silent'))));
    on('pageshow', (event) => event.persisted && this.#start());
    on('online', () => this.#line || this.#start());
    for (const name of ['offline', 'online', 'resume']) on(name, () => this.#lines.forEach((line) => line.probe()));
    // Safari and Firefox have no `resume`. A phone may have dropped the socket of a hidden page, without a `close` event.
    on('visibilitychange', () => {
      // A hidden page may be suspended before it has read the pong.
      if (document.hidden) this.#lines.forEach((line) => line.endProbe());
      else if (this.#lines.size) this.#lines.forEach((line) => line.probe());
      else this.#start();
    });
  }

  /** Opens a line whenever the last line is lost, or its token is due for renewal. @param {AbortSignal} stopped */
  async #stayConnected(stopped) {
    for (let turn = 0, failures = 0, refusals = 0; !stopped.aborted; ) {
      try {
        const line = this.#line?.token.renewAt ? this.#line : await this.#dial(this.#urls[turn % this.#urls.length], stopped);
        [turn, failures, refusals] = [this.#urls.indexOf(line.url), 0, 0];
        await sleep(Math.max(line.token.renewAt - Date.now(), FIRST_PAUSE_MS), line.due.signal);
        if (!line.isClosed) {
          line.token.renewAt = 0;
          continue;
        }
      } catch (cause) {
        if (stopped.aborted) return;
        const error = cause instanceof BellwetherError ? cause : new BellwetherError('unreachable', String(cause));
        // Twice from each address, since an address may be a balancer.
        refusals = error.reason === 'unauthenticated' ? refusals + 1 : 0;
        if (refusals >= 2 * this.#urls.length || ['no_token', 'no_websocket'].includes(error.reason)) return this.#stop('refused', error);
        if (!this.#line) this.#report('connecting', [], error);
      }
      turn++;
      await sleep(pause(failures++ / this.#urls.length), stopped);
    }
  }

  /** Returns a line that a node has greeted. @param {string} url @param {AbortSignal} stopped @returns {Promise<Line>} */
  async #dial(url, stopped, isRetry = false) {
    if (!globalThis.WebSocket) throw new BellwetherError('no_websocket', 'WebSocket is missing; Node.js 20 needs --experimental-websocket');
    // A lost node must not send all of its pages to the backend for tokens.
    const kept = this.#token && Date.now() < this.#token.renewAt ? this.#token : undefined;
    const token = kept ?? (await fetchToken(this.#getToken, ++this.#count, this.#pingMs));
    stopped.throwIfAborted();
    if (token.name !== this.#owner) {
      for (const line of this.#lines) line.close();
      for (const call of this.#calls.values()) if ((call.owner ??= token.name) !== token.name) call.settle(giveUp(call, 'the user has changed'));
      this.#inbox?.unsubscribe();
      [this.#inbox, this.#owner] = [undefined, token.name];
    }
    this.#token = token;
    const line = this.#open(url, token);
    const outcome = await line.opening;
    stopped.throwIfAborted();
    if (outcome === 'greeted') return line;
    if (outcome === 'silent' || isRetry) throw new BellwetherError('unreachable', `${url} ${isRetry ? 'takes no WebSocket' : 'does not answer'}`);

    // Browsers hide why a WebSocket was refused, but show the answer to a plain request.
    const headers = token.text ? { authorization: `Bearer ${token.text}` } : undefined;
    const response = await fetch(url, { headers, cache: 'no-store', signal: AbortSignal.timeout(this.#pingMs) });
    const body = await response.json().catch(() => null);
    // The token is good. Without a retry, a balancer that alternates would give each WebSocket to its bad node.
    if (response.status === 426) return this.#dial(url, stopped, true);
    if (response.status === 401 && this.#token === token) this.#token = undefined;
    const words = body?.error || `no WebSocket to ${url} (status ${response.status})`;
    throw new BellwetherError(response.status === 401 && !kept ? 'unauthenticated' : 'unreachable', words);
  }

  /** @param {string} url @param {Token} token */
  #open(url, token) {
    const line = new Line(url, token, this.#pingMs, (frame) => this.#onFrame(line, frame), () => this.#onClose(line));
    line.patience = this.#patience;
    this.#lines.add(line);
    return line;
  }

  /** Moves to the first node that answers and is not cut off. Only a subscription is told that. @param {Line} line */
  #leaveIfCutOff(line) {
    const cutOff = [...this.#subscriptions].find(({ leg }) => leg?.report?.cut_off);
    if (!cutOff) return;
    // A further member of a queue group would take messages away.
    const patterns = [cutOff.pattern.replace(/\/\$queue:[^:]*:/, '/')];
    for (const scout of this.#urls.map((url) => this.#open(url, line.token))) {
      scout.opening.then(() => scout.send({ op: 'subscribe', id: 'scout', patterns, credit: 0 }));
      scout.legs.set('scout', (report) => {
        if (report.op !== 'subscribed' || report.cut_off || line !== this.#line) return scout.close();
        scout.legs.delete('scout');
        scout.send({ op: 'unsubscribe', id: 'scout' });
        for (const subscription of this.#subscriptions) if (subscription.leg) subscription.leave(subscription.leg.line);
        this.#line = scout;
      });
    }
  }

  /** @param {Api.State} state @param {BellwetherError} [error] */
  #stop(state, error) {
    this.#running?.abort();
    this.#running = this.#token = undefined;
    for (const line of this.#lines) line.close();
    for (const call of this.#calls.values()) call.settle(giveUp(call, error?.message ?? 'the client has disconnected'));
    this.#report(state, [], error);
  }

  /** @param {Line} line @param {Frame} frame */
  #onFrame(line, frame) {
    const call = this.#calls.get(frame.ref);
    if (frame.op === 'hello' && !line.legs.has('scout')) this.#line = line;
    else if (frame.op === 'pong' && line === this.#line) this.#leaveIfCutOff(line);
    // The node closes the line next. Other nodes may not know yet that the token has ended.
    else if (frame.reason === 'unauthenticated') line.token.renewAt = 0;
    else if (call) onAnswer(call, frame);
    else line.legs.get(frame.id)?.(frame);
    const isRoutine = line === this.#line && (frame.op === 'deliver' || (frame.op === 'published' && this.#isSteady()));
    if (!isRoutine) this.#updateSoon();
  }

  /** Whether nothing depends on the end of a call: no unsent call, no other line, and no raised patience. */
  #isSteady() {
    return !this.#unsent.size && this.#lines.size === 1 && this.#line?.patience === 1;
  }

  /** @param {Line} line */
  #onClose(line) {
    this.#lines.delete(line);
    if (line === this.#line) [this.#line, this.#patience] = [undefined, line.patience];
    for (const subscription of this.#subscriptions) subscription.leave(line);
    for (const call of this.#calls.values()) if (call.line === line) call.line = undefined;
    this.#unsent = new Set([...this.#calls.values()].filter((call) => !call.line && !call.isPublished));
    this.#updateSoon();
  }

  /** Not at once, because a handler may call the client in the middle of a change. */
  #updateSoon() {
    if (this.#isUpdateDue) return;
    this.#isUpdateDue = true;
    queueMicrotask(() => {
      this.#isUpdateDue = false;
      for (const subscription of this.#subscriptions) if (subscription.hasEnded) this.#subscriptions.delete(subscription);
      if (this.#line) this.#moveTo(this.#line);
      if (this.#running) this.#reportReach();
    });
  }

  /** Puts subscriptions and calls on the newest line, and closes the earlier lines that are unused. @param {Line} line */
  #moveTo(line) {
    for (const subscription of this.#subscriptions) subscription.moveTo(line);
    const others = [...this.#lines].filter((other) => other !== line);
    const hasCalls = (/** @type {Line} */ other) => [...this.#calls.values()].some((call) => call.line === other);
    // Later messages must not overtake a message on an earlier line.
    if (!others.some(hasCalls)) this.#sendUnsent(line);
    for (const other of others) if (other.hello && !other.legs.size && !hasCalls(other)) other.close();
    if (this.#patience === 1 && line.patience === 1) return;
    const isRepeating = [...this.#calls.values()].some((call) => call.line && call.isRepeated);
    if (!isRepeating && ![...this.#subscriptions].some(({ leg }) => leg?.awaited.size)) this.#patience = line.patience = 1;
  }

  /** @param {Line} line */
  #sendUnsent(line) {
    for (const call of this.#unsent) {
      // Calls that have piled up for over a second would together exceed the user's rate.
      const isLate = line.token.spacingMs > 0 && Date.now() - call.madeAt > 1000;
      if (isLate && this.#spacing) break;
      this.#send(line, call);
      if (isLate && call.line) this.#spacing = setTimeout(() => this.#endSpacing(), line.token.spacingMs);
    }
  }

  #endSpacing() {
    this.#spacing = undefined;
    this.#updateSoon();
  }

  #reportReach() {
    // A further subscription does not make a live client `connecting`.
    const counted = [...this.#subscriptions].filter(({ hasBegun }) => hasBegun || this.state === 'connecting');
    const reports = counted.flatMap(({ leg }) => leg?.report ?? []);
    // A client that is `connecting` already keeps the error of its last attempt.
    if (!this.#line || reports.length < counted.length) return this.state === 'connecting' || this.#report('connecting');
    const missing = reports.flatMap((report) => [report.not_yet, report.unreached, report.unreached_zones]);
    const names = [...new Set(missing.flatMap((list) => list ?? []))].sort();
    this.#report(names.length > 0 || reports.some((report) => report.cut_off) ? 'partial' : 'live', names);
  }

  /** @param {Api.State} state @param {string[]} missing @param {BellwetherError} [error] */
  #report(state, missing = [], error) {
    const before = this.#status;
    if (state === before.state && `${missing}` === `${before.missing}` && error?.message === before.error?.message) return;
    this.emit('state', (this.#status = { state, missing, error }));
  }

  /** @param {string} address @param {object} fields @param {number} timeoutMs @param {boolean} isRequest @returns {Promise<any>} */
  #call(address, fields, timeoutMs, isRequest) {
    return new Promise((resolve, reject) => {
      const [, instance, topic] = /^(\w+)\/(.*)$/s.exec(address) ?? [];
      if (!instance) throw new BellwetherError('bad_topic', `write INSTANCE/TOPIC, such as events/orders:new, not ${address}`);
      if (this.state === 'refused') throw new BellwetherError('not_sent', `not published: ${this.#status.error?.message}`);
      if (this.#calls.size >= MAX_CALLS) throw new BellwetherError('busy', `not published: ${MAX_CALLS} calls wait for their answers`);
      const ref = String(++this.#count);
      const json = JSON.stringify({ op: 'publish', ref, instance, topic, ...fields, idempotency_key: `${this.#series}/${ref}` });
      const expire = () => call.settle(giveUp(call, `${timeoutMs} ms have passed, and the client is ${this.state}`));
      const waitMs = Math.min(Math.max(timeoutMs, 0) || 0, LONGEST_TIMER_MS);
      const timer = setTimeout(expire, waitMs);
      /** @type {Call} */
      const call = {
        ref,
        json,
        isRequest,
        timeoutMs: waitMs,
        madeAt: Date.now(),
        owner: this.#owner,
        settle: (outcome) => {
          clearTimeout(timer);
          this.#calls.delete(ref);
          this.#unsent.delete(call);
          if (!this.#isSteady()) this.#updateSoon();
          (outcome instanceof Error ? reject : resolve)(outcome);
        },
      };
      this.#calls.set(ref, call);
      this.#unsent.add(call);
      this.#updateSoon();
    });
  }

  /** @param {Line} line @param {Call} call */
  #send(line, call) {
    let json = call.json.slice(0, -1);
    if (call.isRequest) {
      this.#inbox ??= this.#openInbox(/^user:(.*)/s.exec(line.token.name)?.[1]);
      if (!this.#inbox.hasBegun) return;
      json += `,"reply_to":${JSON.stringify(this.#inbox.pattern.slice(0, -1) + call.ref)}`;
      // No responder gets it once this page has given up.
      json += `,"headers":{"bellwether-timeout-ms":"${Math.ceil(call.timeoutMs)}"}`;
    }
    if (call.firstSentAt !== undefined) json += `,"first_attempt":"${Math.max(Date.now() - call.firstSentAt, 1)}ms"`;
    // Otherwise the node would ask all other nodes for the key, and wait for one that hangs.
    else if (line.hello?.takes_first) json += ',"first":true';
    // The node would close the line, again after each reconnect.
    if (hasBytes(json, line.hello?.max_frame_bytes)) {
      return call.settle(new BellwetherError('too_large', `not published: the node takes up to ${line.hello?.max_frame_bytes} bytes`));
    }
    this.#unsent.delete(call);
    call.line = line;
    call.isRepeated = call.firstSentAt !== undefined;
    call.firstSentAt ??= Date.now();
    line.send(`${json}}`);
  }

  /** The last level of a reply's topic is the `ref` of its request. @param {string | undefined} user */
  #openInbox(user) {
    return this.subscribe(`events/_inbox:${user ? `${user}:` : ''}${this.#series}:*`)
      .on('message', (reply) => {
        const call = this.#calls.get(reply.topic.slice(reply.topic.lastIndexOf(':') + 1));
        if (call?.isRequest) call.settle(reply);
      })
      .on('error', (error) => {
        this.#inbox = undefined;
        const requests = [...this.#calls.values()].filter((call) => call.isRequest);
        for (const call of requests) call.settle(call.firstSentAt === undefined ? error : giveUp(call, error.message));
      });
  }
}

/**
 * When the token is renewed, a subscription has a second leg on the new line, which resumes at the cursor. Both legs deliver,
 * without duplicates, until the second has caught up. So the user never leaves the room.
 * @implements {Api.Subscription}
 */
class Subscription extends Emitter {
  hasBegun = false;
  hasEnded = false;
  /** @type {Leg | undefined} */ leg;
  /** @type {Leg | undefined} */ #nextLeg;
  /** @type {string | undefined} */ #cursor;
  /** The user whose cursor it is, and whose data in the room. @type {string | undefined} */ #owner;
  /** The last seq of each feed. @type {Map<string, number>} */ #seen = new Map();
  /** Holds back a new leg after a failure. @type {(line: Line) => boolean} */ #mustWait = () => false;
  #shownRoom = '';
  #client;
  #options;
  #number;
  #onChange;

  /**
   * @param {Bellwether} client @param {string} pattern @param {Api.SubscribeOptions} options
   * @param {number} number @param {() => void} onChange
   */
  constructor(client, pattern, { from, presence, enter }, number, onChange) {
    super(['subscribed', 'message', 'gap', 'presence', 'error']);
    this.pattern = pattern;
    // A copy, which also throws here, and not at each reconnect, if `enter` is no JSON.
    this.#options = JSON.parse(JSON.stringify({ from, presence, enter }));
    this.#client = client;
    this.#number = number;
    this.#onChange = onChange;
  }

  /** @param {unknown} payload @param {Api.PublishOptions} [options] */
  publish(payload, options) {
    return this.#client.publish(this.pattern, payload, options);
  }

  unsubscribe() {
    this.hasEnded = true;
    this.#drop(this.#nextLeg);
    this.#drop(this.leg);
    this.#onChange();
  }

  /** @param {Line} line */
  moveTo(line) {
    if (this.#nextLeg?.line !== line) this.#drop(this.#nextLeg);
    if (this.#nextLeg || this.leg?.line === line || (this.leg && !this.#cursor) || this.#mustWait(line)) return;
    if (this.#owner && this.#owner !== line.token.name) [this.#cursor, this.#options.enter] = [undefined, !!this.#options.enter];
    this.#owner = line.token.name;
    const from = this.#cursor ? `id:${this.#cursor}` : this.#options.from;
    const awaited = new Set([from && from !== 'live' ? 'live' : 'subscribed', this.#options.presence ? 'presence' : 'subscribed']);
    /** @type {Leg} */
    const leg = { id: String(++line.lastId), line, isResumed: !!this.#cursor, unpaid: 0, awaited };
    if (this.leg) this.#nextLeg = leg;
    else this.leg = leg;
    line.legs.set(leg.id, (frame) => this.#onFrame(leg, frame));
    line.send({ op: 'subscribe', id: leg.id, patterns: [this.pattern], ...this.#options, from, credit: CREDIT });
  }

  /** @param {Line} line */
  leave(line) {
    for (const leg of [this.#nextLeg, this.leg]) if (leg?.line === line) this.#drop(leg);
  }

  /** @param {Leg | undefined} leg */
  #drop(leg) {
    if (!leg) return;
    leg.line.legs.delete(leg.id);
    leg.line.send({ op: 'unsubscribe', id: leg.id });
    if (leg === this.leg) this.leg = this.#nextLeg;
    this.#nextLeg = undefined;
    this.#showRoom();
  }

  /** @param {Leg} leg @param {Frame} frame */
  #onFrame(leg, frame) {
    const { op, [frame.op]: item } = frame;
    if (op === 'error' || op === 'ended') return this.#onEnd(leg, new BellwetherError(frame.reason, frame.error));
    // The cursor of an idle subscription lags. So the first leg may have missed nothing, although the second gets a gap.
    if (op === 'gap' && leg === this.#nextLeg) return this.#postponeMove();
    // The node ends the subscription next, and the resume delivers or reports these messages.
    if (op === 'gap' && item.cause === 'disconnected') return;
    if (op === 'live' && leg === this.#nextLeg) this.#drop(this.leg);
    if (leg === this.leg) this.#cursor = frame.cursor ?? this.#cursor;
    leg.awaited.delete(op);

    if (op === 'subscribed') this.#onReport(leg, frame);
    else if (op === 'deliver') this.#onMessage(leg, frame.message);
    else if (op === 'gap') this.emit('gap', item);
    else if (op === 'presence' || op === 'presence_change') this.#onRoom(leg, item);
    else if (op === 'epoch_ended' && item.tail_unknown && this.#isNew(`end/${item.node}/${item.epoch}`, item.last_seq)) {
      this.emit('gap', { ...item, cause: 'crashed', exact: false, first: item.last_seq + 1 });
    }
  }

  /** @param {Leg} leg @param {BellwetherError} error */
  #onEnd(leg, error) {
    const { line } = leg;
    const isLimited = error.reason === 'limit_exceeded' && this.hasBegun;
    if (error.reason === 'denied' && line.token.text && line.token.number < this.#number) {
      // The backend may have granted the topic after it made this token.
      this.#mustWait = (other) => other === line;
      line.due.abort();
    } else if (error.reason === 'bad_token' && leg.isResumed) {
      if (leg === this.#nextLeg) return this.#postponeMove();
      this.#cursor = this.#options.from = undefined;
    } else if (isLimited || ['stopping', 'slow_subscriber', 'internal'].includes(error.reason)) {
      // A dead line counts towards the user's limits until the node notices it.
      let isPaused = true;
      this.#mustWait = (other) => isPaused && other === line;
      setTimeout(() => {
        isPaused = false;
        this.#onChange();
      }, pause(1));
    } else {
      this.unsubscribe();
      return this.emit('error', error);
    }
    this.#drop(leg);
  }

  /** Stays on the first leg until its cursor has moved, or its line is closed. */
  #postponeMove() {
    const cursor = this.#cursor;
    this.#mustWait = () => !!this.leg && this.#cursor === cursor;
    this.#drop(this.#nextLeg);
  }

  /** @param {Leg} leg @param {Frame} report */
  #onReport(leg, report) {
    const [isFirstOfLeg, hadBegun] = [!leg.report, this.hasBegun];
    leg.report = report;
    this.hasBegun = true;
    if (report.warning && !hadBegun) console.warn(report.warning);
    if (!hadBegun) this.emit('subscribed');
    else if (isFirstOfLeg && !leg.isResumed) this.emit('gap', { cause: 'cannot_resume', exact: false });
  }

  /** @param {Leg} leg @param {Api.Message} message */
  #onMessage(leg, message) {
    if (++leg.unpaid >= CREDIT / 2) {
      leg.line.send({ op: 'credit', id: leg.id, n: leg.unpaid });
      leg.unpaid = 0;
    }
    const slash = message.id.lastIndexOf('/');
    if (this.#isNew(message.id.slice(0, slash), Number(message.id.slice(slash + 1)))) this.emit('message', message);
  }

  /** Feeds arrive in order, so all messages up to the last seq are delivered or reported. @param {string} feed @param {number} seq */
  #isNew(feed, seq) {
    if (seq <= (this.#seen.get(feed) ?? -1)) return false;
    this.#seen.delete(feed);
    if (this.#seen.set(feed, seq).size > MAX_FEEDS) this.#seen.delete(this.#seen.keys().next().value ?? '');
    return true;
  }

  /** @param {Leg} leg @param {Frame} update */
  #onRoom(leg, { present, joined = [], changed = [], left = [], missing }) {
    const people = present || !leg.room ? new Map() : leg.room.people;
    for (const { name, data } of present ?? [...joined, ...changed]) people.set(name, data);
    for (const name of left) people.delete(name);
    leg.room = { people, missing };
    this.#showRoom();
  }

  #showRoom() {
    if (!this.leg?.room) return;
    const { people, missing } = this.leg.room;
    // While its token is renewed, a page is in the room twice, with the same data.
    const distinct = (/** @type {object[]} */ data = []) => [...new Set(data.map((each) => JSON.stringify(each)))].sort();
    const present = [...people.keys()].sort().map((name) => ({ name, data: distinct(people.get(name)).map((json) => JSON.parse(json)) }));
    const [before, room] = [this.#shownRoom, { present, missing }];
    this.#shownRoom = JSON.stringify(room);
    if (this.#shownRoom !== before) this.emit('presence', room);
  }
}

/** One WebSocket, which closes when the node is silent. */
class Line {
  /** The handler for the frames of each subscription, by its id. @type {Map<string, (frame: Frame) => void>} */ legs = new Map();
  lastId = 0;
  patience = 1;
  /** The node's first frame. @type {Frame | undefined} */ hello;
  isClosed = false;
  /** Aborted when the client needs another line: this line is closed, or its token lacks a right. */
  due = new AbortController();
  /** @type {(outcome: 'greeted' | 'closed' | 'silent') => void} */ #settle = () => {};
  /** @type {Promise<'greeted' | 'closed' | 'silent'>} */ opening = new Promise((resolve) => (this.#settle = resolve));
  #socket;
  /** Frames that are about to be sent. @type {string[]} */ #list = [];
  #listLength = 0;
  #timer;
  /** @type {ReturnType<typeof setTimeout> | undefined} */ #probeTimer;
  #onClose;

  /** @param {string} url @param {Token} token @param {number} pingMs @param {(frame: Frame) => void} onFrame @param {() => void} onClose */
  constructor(url, token, pingMs, onFrame, onClose) {
    this.url = url;
    this.token = token;
    this.#onClose = onClose;
    this.#socket = new WebSocket(url.replace(/^http/, 'ws') + (token.text && `?token=${encodeURIComponent(token.text)}`), 'bellwether.v1');
    let unanswered = Infinity;
    this.#socket.onclose = this.#socket.onerror = () => this.close();
    this.#socket.onmessage = ({ data }) => {
      if (this.isClosed) return;
      unanswered = 0;
      this.endProbe();
      const parsed = JSON.parse(data);
      if (!this.hello) {
        this.hello = parsed;
        this.#settle('greeted');
      }
      for (const frame of Array.isArray(parsed) ? parsed : [parsed]) {
        if (frame.op === 'subscribed') frame.cut_off ||= !frame.joined;
        // A handler may have closed the line.
        if (!this.isClosed) onFrame(frame);
      }
    };
    // Counts ticks, not time: a tab in the background gets few ticks, and its line is not dead for that.
    this.#timer = setInterval(() => (unanswered++ < this.patience ? this.send({ op: 'ping' }) : this.close('silent')), pingMs);
  }

  probe() {
    this.#probeTimer ??= setTimeout(() => this.close('silent'), PROBE_MS * this.patience);
    this.send({ op: 'ping' });
  }

  endProbe() {
    clearTimeout(this.#probeTimer);
    this.#probeTimer = undefined;
  }

  /** The frames of one moment go in one list, since a WebSocket message costs more than its content. @param {Frame | string} frame */
  send(frame) {
    const text = typeof frame === 'string' ? frame : JSON.stringify(frame);
    if (this.#list.length >= LIST_FRAMES || this.#listLength + text.length > LIST_LENGTH) this.#sendList();
    if (!this.hello?.takes_lists || text.length > LIST_LENGTH) return this.#write(text);
    if (this.#list.push(text) === 1) Promise.resolve().then(() => this.#sendList());
    this.#listLength += text.length;
  }

  #sendList() {
    if (this.#list.length) this.#write(`[${this.#list.join(',')}]`);
    this.#list = [];
    this.#listLength = 0;
  }

  /** @param {string} text */
  #write(text) {
    if (this.#socket.readyState === WebSocket.OPEN) this.#socket.send(text);
  }

  /** Does not wait for the closing handshake, which a dead line never ends. @param {'closed' | 'silent'} outcome */
  close(outcome = 'closed') {
    if (this.isClosed) return;
    this.isClosed = true;
    if (outcome === 'silent') this.patience *= 4;
    clearInterval(this.#timer);
    this.endProbe();
    this.#sendList();
    this.#socket.close();
    this.#settle(outcome);
    this.due.abort();
    this.#onClose();
  }
}

/** @param {Call} call @param {Frame} answer */
function onAnswer(call, { op, id, duplicate = false, reason, error }) {
  if (op === 'published' && call.isRequest) Object.assign(call, { isPublished: true, line: undefined });
  else if (op === 'published') call.settle({ id, duplicate });
  // This attempt had no effect. The node closes the line next, and the call goes to another node.
  else if (reason === 'stopping') call.firstSentAt = call.isRepeated ? call.firstSentAt : undefined;
  // A node checks the rights before it looks for an earlier attempt.
  else call.settle(reason === 'denied' && call.isRepeated ? giveUp(call, error) : new BellwetherError(reason, error));
}

/** Whether a text has at least this many bytes of UTF-8. Each of its units has up to three. @param {string} text @param {number} bytes */
function hasBytes(text, bytes) {
  return 3 * text.length >= bytes && new TextEncoder().encode(text).length >= bytes;
}

/** The error of a call that gets no further attempt. @param {Call} call @param {string} why */
function giveUp(call, why) {
  if (call.isPublished) return new BellwetherError('no_reply', `no reply: ${why}`);
  if (call.firstSentAt === undefined) return new BellwetherError('not_sent', `not published: ${why}`);
  return new BellwetherError('unknown_outcome', `the message may or may not be published: ${why}`);
}

/** @param {Api.Options['getToken']} getToken @param {number} number @param {number} timeoutMs @returns {Promise<Token>} */
async function fetchToken(getToken, number, timeoutMs) {
  if (!getToken) return { text: '', number, name: '', spacingMs: 0, renewAt: Infinity };
  const [askedAt, answered] = [Date.now(), new AbortController()];
  const asking = Promise.resolve().then(getToken);
  const text = await Promise.race([asking, sleep(timeoutMs, answered.signal)]).finally(() => answered.abort());
  if (text === null) throw new BellwetherError('no_token', 'the user is not logged in');
  if (!text || typeof text !== 'string') throw new Error('getToken has returned no token, or not in time');
  const { name = '', issued_at = 0, expires_at = Infinity, limits } = readClaims(text);
  // A duration, because the clock of a browser may be wrong. The node has rounded both times down to seconds.
  const lifeMs = (expires_at - issued_at - 1) * 1000;
  const spacingMs = name.startsWith('user:') ? 1000 / (limits?.messages_per_second ?? USER_RATE) : 0;
  return { text, number, name, spacingMs, renewAt: askedAt + lifeMs * (0.6 + 0.2 * Math.random()) };
}

/** A token is `bwt1_CLAIMS.SIGNATURE`. The node judges any other text. @param {string} token @returns {Frame} */
function readClaims(token) {
  try {
    const bytes = atob(token.slice('bwt1_'.length, token.indexOf('.')).replaceAll('-', '+').replaceAll('_', '/'));
    return { ...JSON.parse(new TextDecoder().decode(Uint8Array.from(bytes, (byte) => byte.charCodeAt(0)))) };
  } catch {
    return {};
  }
}

/** A random time that grows with the failures, so that the pages of a lost node do not all return at once. @param {number} failures */
function pause(failures) {
  return Math.random() * Math.min(FIRST_PAUSE_MS * 2 ** failures, LONGEST_PAUSE_MS);
}

/** Ends early when the signal is aborted. @param {number} ms @param {AbortSignal} signal @returns {Promise<void>} */
function sleep(ms, signal) {
  return new Promise((resolve) => {
    const end = () => {
      clearTimeout(timer);
      signal.removeEventListener('abort', end);
      resolve();
    };
    const timer = setTimeout(end, signal.aborted ? 0 : Math.min(ms, LONGEST_TIMER_MS));
    signal.addEventListener('abort', end);
  });
}
