// The data of the page: the objects from the stream of events, and the answers to repeated requests.
import { address, connect, reason, send } from "./api.js";

/** The objects of the cluster, each kind by name or ID. */
export const live = {
  /** @type {Map<string, Vm>} */ vms: new Map(),
  /** @type {Map<string, Vm>} */ trash: new Map(),
  /** @type {Map<string, Api["VolumeView"]>} */ volumes: new Map(),
  /** @type {Map<string, Api["Image"]>} */ images: new Map(),
  /** @type {Map<string, Api["NodeView"]>} */ nodes: new Map(),
  /** @type {Map<string, Api["TaskView"]>} */ tasks: new Map(),
};

export const state = {
  /** @type {Api["IdentityView"] | undefined} */ identity: undefined,
  /** Whether `live` has been filled. */
  loaded: false,
  /** Whether the stream of events has broken. */
  lost: false,
  /** The result of the last action. */
  notice: "",
};

const ROLES = ["viewer", "user", "admin", "owner"];
/** @param {Api["Role"]} role */
export const may = (role) => ROLES.indexOf(state.identity?.role ?? "") >= ROLES.indexOf(role);

/** @type {Map<string, Answer<any> & {due: number, busy: boolean, used: boolean}>} */
const watched = new Map();
let frame = 0;

/** Draws the page at the next frame. A hidden tab gets no frames, so it sends no requests. */
export function redraw() {
  frame ||= requestAnimationFrame(() => {
    frame = 0;
    for (const entry of watched.values()) entry.used = false;
    dispatchEvent(new Event("draw"));
    for (const [url, entry] of watched) if (!entry.used) watched.delete(url);
  });
}

/**
 * Returns the last answer of a route, and asks again while the page shows it.
 * @template {keyof Paths} P
 * @param {P} path @param {Params} [params] @returns {Answer<Got<P>>}
 */
export function watch(path, params, seconds = 5) {
  const url = address(path, params);
  const entry = watched.get(url) ?? { due: 0, busy: false, used: true };
  watched.set(url, entry);
  entry.used = true;
  if (entry.busy || performance.now() < entry.due) return entry;
  Object.assign(entry, { busy: true, due: performance.now() + seconds * 1000 });
  send({ method: "GET", url })
    .then((data) => Object.assign(entry, { data, error: undefined, busy: false }))
    .catch((error) => Object.assign(entry, { error: reason(error), busy: false, due: performance.now() + 5000 }))
    .finally(redraw);
  return entry;
}

/** Asks for everything again, after a change. */
export function refresh() {
  for (const entry of watched.values()) entry.due = 0;
  redraw();
}

/** @param {Api["Event"]} event */
function apply({ complete, objects }) {
  /** @type {Record<string, Map<string, unknown>>} */
  const kinds = live;
  if (complete) for (const kind of Object.values(kinds)) kind.clear();
  for (const [path, object] of Object.entries(objects)) {
    const [, , kind, name] = path.split("/");
    if (object) kinds[kind]?.set(name, object);
    else kinds[kind]?.delete(name);
  }
  Object.assign(state, { loaded: true, lost: false });
  redraw();
}

let isFollowing = false;

/** Fills `live` from now on. The overview does without it, because the first event grows with the number of VMs. */
export function needObjects() {
  if (!isFollowing) follow();
  isFollowing = true;
}

/** Follows the events of the cluster, and connects again after a failure. */
function follow() {
  const [socket, decoder] = [connect("/v1/events"), new TextDecoder()];
  const again = () => {
    clearTimeout(silence);
    socket.onclose = socket.onmessage = null;
    socket.close();
    state.lost = true;
    // The pause spares a node that is starting.
    setTimeout(follow, 2000);
  };
  let [rest, silence] = ["", setTimeout(again, 15_000)];
  socket.onclose = again;
  socket.onmessage = ({ data }) => {
    if (typeof data === "string") return again();
    clearTimeout(silence);
    // A node sends at least a comment every 15 seconds.
    silence = setTimeout(again, 25_000);
    const lines = (rest + decoder.decode(data, { stream: true })).split("\n");
    rest = lines.pop() ?? "";
    for (const line of lines) if (line.startsWith("data:")) apply(JSON.parse(line.slice(5)));
  };
}

/** The parts of the address `#/SECTION/NAME?QUERY`. */
export function route() {
  const [path, query] = location.hash.split("?");
  const [, section = "", name = ""] = path.split("/");
  return { section, name, query: new URLSearchParams(query) };
}

/** @param {string} name */
export const param = (name) => route().query.get(name) ?? "";

/** Changes the query of the address, so that a link has the same filters. @param {Values} values */
export function setParams(values) {
  const all = Object.entries({ ...Object.fromEntries(route().query), ...values }).filter(([, value]) => value);
  history.replaceState(
    null,
    "",
    (location.hash.split("?")[0] || "#/") + (all.length ? `?${new URLSearchParams(all)}` : ""),
  );
  redraw();
}
