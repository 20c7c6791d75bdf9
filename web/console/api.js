// The store's API as JSON (`docs/etcd/reference.md`, JSON over HTTP). Numbers of 64 bits are texts in it, and what is zero is left out.

/** Milliseconds that an answer may take. */
const TIMEOUT = 8000;

/** The same for a change, or a list that asks every group: both may have to wait for an election. */
export const LONG_TIMEOUT = 60_000;

/** The message of a {@link Failure} without an answer. Views have words for it. */
export const UNANSWERED = "no answer";

/**
 * What the API answers: its fields depend on the request.
 *
 * @typedef {any} Answer
 */

/** What a member refuses, or that it does not answer. */
export class Failure extends Error {
  /**
   * @param {string} message the member's text
   * @param {number} code gRPC's; -1 if there was no answer
   */
  constructor(message, code) {
    super(message);
    this.code = code;
  }

  get isUnanswered() {
    return this.code === -1;
  }

  /** The token is unknown, expired or outdated. */
  get isLoggedOut() {
    return this.code === 16 || /user name is empty|revision of auth store is old/u.test(this.message);
  }

  /** Authentication is off, but the request could reach data that has a login. */
  get needsAdminToken() {
    return this.isDenied && this.message.includes("admin token");
  }

  get isDenied() {
    return this.code === 7;
  }

  /** The request is about the cluster, and the port is that of one keyspace. */
  get isForDefaultOnly() {
    return this.message.includes("only the default keyspace");
  }
}

/** @returns {never} */
function unanswered() {
  throw new Failure(UNANSWERED, -1);
}

/**
 * Why something has not been done.
 *
 * @param {unknown} error
 */
export function reason(error) {
  return error instanceof Failure ? error.message : String(error);
}

/** A member, or a keyspace of it, and who asks. */
export class Api {
  /** @param {string} origin empty for that of the page */
  constructor(origin = "") {
    this.origin = origin;
    this.token = "";
    this.keyspace = "";
    /** Called when the member no longer accepts the token. */
    this.onLoggedOut = () => {};
    this.onAdminTokenNeeded = () => {};
  }

  /**
   * @param {string} path what follows `/v3/`
   * @param {object} request
   * @param {AbortSignal} [signal]
   * @returns {Promise<Answer>}
   */
  async call(path, request = {}, signal = AbortSignal.timeout(TIMEOUT)) {
    const { token } = this;
    const response = await this.#post(path, [request], signal);
    const text = await response.text().catch(unanswered);
    if (response.ok) return JSON.parse(text);
    // Something between the page and the member may have answered.
    const isJson = response.headers.get("content-type")?.startsWith("application/json");
    const { message = text, code = 2 } = isJson ? JSON.parse(text) : {};
    throw this.#refused(message, code, token);
  }

  /**
   * A request that may take long.
   *
   * @param {string} path
   * @param {object} request
   */
  change(path, request) {
    return this.call(path, request, AbortSignal.timeout(LONG_TIMEOUT));
  }

  /**
   * A request that is followed by the bytes of a file. The browser reads them as it sends them; `fetch` would tell no progress.
   *
   * @param {string} path
   * @param {object} request
   * @param {Blob} file
   * @param {AbortSignal} signal
   * @param {(sent: number) => void} onprogress
   */
  async upload(path, request, file, signal, onprogress) {
    const { token } = this;
    signal.throwIfAborted();
    const sending = new XMLHttpRequest();
    sending.open("POST", `${this.origin}/v3/${path}`);
    for (const [name, value] of this.#headers()) sending.setRequestHeader(name, value);
    sending.upload.onprogress = ({ loaded }) => onprogress(loaded);
    signal.addEventListener("abort", () => sending.abort());
    await new Promise((done) => {
      sending.onloadend = done;
      sending.send(new Blob([JSON.stringify(request), file], { type: "application/octet-stream" }));
    });
    if (sending.status === 0) unanswered();
    const isJson = sending.getResponseHeader("content-type")?.startsWith("application/json");
    const { result, error = {} } = isJson ? JSON.parse(sending.responseText.split("\n")[0] ?? "") : {};
    if (!result) throw this.#refused(error.message ?? (sending.responseText || sending.statusText), error.grpc_code ?? 2, token);
  }

  /**
   * The answers of a stream, as they come.
   *
   * @param {string} path
   * @param {object[]} requests
   * @param {AbortSignal} signal ends it
   * @returns {AsyncGenerator<Answer>}
   */
  async *stream(path, requests, signal) {
    const { token } = this;
    const response = await this.#post(path, requests, signal);
    const reader = response.body?.pipeThrough(new TextDecoderStream()).getReader();
    if (!reader) return;
    let received = "";
    try {
      for (;;) {
        const { done, value } = await reader.read().catch(unanswered);
        if (done) return;
        const lines = (received + value).split("\n");
        received = lines.pop() ?? "";
        for (const line of lines) {
          const { result, error } = JSON.parse(line);
          if (error) throw this.#refused(error.message ?? "", error.grpc_code ?? 2, token);
          yield result;
        }
      }
    } finally {
      // The caller may want no more. Browsers have few connections.
      await reader.cancel().catch(() => {});
    }
  }

  /**
   * The text of a path outside the API, whatever its status. The token is sent, since `/metrics` may need it.
   *
   * @param {string} path
   */
  async get(path) {
    const response = await this.#fetch(path, { signal: AbortSignal.timeout(TIMEOUT) });
    return response.text().catch(unanswered);
  }

  /**
   * @param {string} message
   * @param {number} code
   * @param {string} token that of the request: there may be another one since
   */
  #refused(message, code, token) {
    const failure = new Failure(message, code);
    if (failure.isLoggedOut && token === this.token) this.onLoggedOut();
    if (failure.needsAdminToken && token === this.token) this.onAdminTokenNeeded();
    return failure;
  }

  /**
   * @param {string} path
   * @param {object[]} requests
   * @param {AbortSignal} signal
   */
  #post(path, requests, signal) {
    const body = requests.map((request) => JSON.stringify(request)).join("\n");
    return this.#fetch(`/v3/${path}`, { method: "POST", body, signal });
  }

  /**
   * @param {string} path
   * @param {RequestInit} options
   */
  #fetch(path, options) {
    return fetch(this.origin + path, { ...options, headers: this.#headers(), cache: "no-store" }).catch(unanswered);
  }

  #headers() {
    // A login then gets a token that can be ended, and not a signed one.
    const headers = new Headers({ "Grpc-Metadata-quorate-session": "true" });
    if (this.token) headers.set("Authorization", this.token);
    if (this.keyspace) headers.set("quorate-keyspace", this.keyspace);
    return headers;
  }
}

/**
 * An id as people know it.
 *
 * @param {string | undefined} id decimal
 */
export function hex(id) {
  return BigInt.asUintN(64, BigInt(id ?? 0)).toString(16);
}
