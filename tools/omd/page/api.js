// SPDX-License-Identifier: GPL-2.0-only
// The client of the daemon's API.

/** The storage key of the session. Unlike cookies, storage is private to one port. */
const SESSION = "omd-session";
/** The time in milliseconds after which a query counts as unanswered. */
const TIMEOUT = 8000;
/**
 * The same while the page is disconnected. A timeout closes the connection, and a new one may
 * take longer than a query.
 */
const RECONNECT_TIMEOUT = 30000;
/** The time in milliseconds after which a stream without even a comment counts as broken. */
const STREAM_TIMEOUT = 30000;
/** The milliseconds for which one request waits for an action, and between two polls for it. */
const ACTION_POLL = 400;

/** A tab keeps its own session. A new tab without a link takes the latest one. */
let secret = sessionStorage.getItem(SESSION) ?? localStorage.getItem(SESSION) ?? "";

/** A refusal by the daemon, as opposed to a failure to reach it. */
export class Refusal extends Error {
  /**
   * @param {number} status
   * @param {string} message
   */
  constructor(status, message) {
    super(message);
    this.status = status;
  }
}

/** @type {(path: string, options: RequestInit) => Promise<Response>} */
const request = async (path, options) => {
  const headers = { Authorization: `Bearer ${secret}` };
  const response = await fetch(`v1/${path}`, { ...options, headers });
  if (response.ok) return response;
  const answer = await response.json().catch(() => null);
  throw new Refusal(response.status, answer?.error?.message ?? `HTTP status ${response.status}`);
};

/** @type {(path: string) => Promise<any>} */
export const get = async (path) => {
  const timeout = document.body.dataset.state === "disconnected" ? RECONNECT_TIMEOUT : TIMEOUT;
  return (await request(path, { signal: AbortSignal.timeout(timeout) })).json();
};

/** @type {(path: string, body: object) => Promise<any>} */
const post = async (path, body) =>
  (await request(path, { method: "POST", body: JSON.stringify(body) })).json();

/**
 * Runs an action, or a query if there is no body. A browser has only six connections to a host, so
 * this polls for the outcome instead of occupying one. `path` must have a query string.
 * @type {(path: string, body?: object) => Promise<any>}
 */
export const perform = async (path, body) => {
  const url = `${path}&wait_ms=${ACTION_POLL}`;
  let answer = await (body ? post(url, body) : get(url));
  while (answer.action) {
    await new Promise((resolve) => setTimeout(resolve, ACTION_POLL));
    answer = await get(`actions/${answer.action.id}`);
  }
  return answer;
};

/** @type {(token: string) => Promise<void>} */
export const signIn = async (token) => {
  secret = (await post("session", { token })).session.secret;
  for (const storage of [sessionStorage, localStorage]) storage.setItem(SESSION, secret);
};

/** @type {() => Promise<void>} */
export const signOut = async () => {
  await request("session", { method: "DELETE" }).catch(() => null);
  for (const storage of [sessionStorage, localStorage]) storage.removeItem(SESSION);
};

/**
 * Reads server-sent events until the stream breaks or `controller` aborts it. EventSource cannot
 * send the session header.
 * @type {(path: string, controller: AbortController, each: (data: any) => void) => Promise<void>}
 */
export const follow = async (path, controller, each) => {
  const response = await request(path, { signal: controller.signal });
  const reader = response.body?.pipeThrough(new TextDecoderStream()).getReader();
  let rest = "";
  while (reader) {
    const watchdog = setTimeout(() => controller.abort(), STREAM_TIMEOUT);
    const { done, value } = await reader.read().finally(() => clearTimeout(watchdog));
    if (done) return;
    const lines = (rest + value).split("\n");
    rest = lines.pop() ?? "";
    for (const line of lines) if (line.startsWith("data:")) each(JSON.parse(line.slice(5)));
  }
};
