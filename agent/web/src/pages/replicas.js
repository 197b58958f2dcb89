// The replicated VMs, and the peer clusters.
import { replicate } from "../actions/copies.js";
import { change } from "../api.js";
import { duration } from "../format.js";
import { PERIODS } from "../forms.js";
import { watch } from "../state.js";
import { badge, button, card, command, empty, heading, html, names, note, shown, table } from "../ui.js";

const VERBS = {
  sync: ["Sync", "The changes since the last copy are sent now."],
  move: [
    "Move",
    "The VM shuts down here, and starts in the peer cluster with all its data. Its older copies are deleted.",
  ],
  drill: ["Drill", "A clone of the newest copy runs for an hour, without networks."],
  promote: [
    "Promote",
    "The VM starts here from its newest copy, and all later changes are lost. If the peer is only cut off, the VM runs in both clusters.",
  ],
  confirm: ["Confirm", "The copies from before the promotion are deleted for good. Check the data of the VM first."],
  start: ["Start", "The VM starts without the answer of the peer. If it was promoted there, it runs in both clusters."],
  demote: [
    "Demote",
    "The VM here becomes the replica of the one in the peer cluster. Its present data stays as a new VM without networks.",
  ],
};

/** The verbs for each state. @type {Partial<Record<Api["ReplicaState"], (keyof VERBS)[]>>} */
const OFFERED = {
  source: ["sync", "move"],
  sending: ["sync", "move"],
  standby: ["drill", "promote"],
  superseded: ["demote"],
};

/** @param {Api["ReplicaView"]} replica */
function verbs({ state, waits, kept }) {
  const offered = [...(OFFERED[state] ?? [])];
  if (waits) offered.push("start");
  if (kept?.length) offered.push("confirm");
  return offered;
}

/** @param {keyof VERBS} verb @param {string} name @returns {Action} */
const act = (verb, name) => ({
  verb: VERBS[verb][0],
  object: name,
  text: VERBS[verb][1],
  role: verb === "confirm" ? "owner" : "admin",
  danger: ["move", "promote", "confirm", "start"].includes(verb),
  command: () => ["replica", verb, name],
  changes: () => [
    change("post", `/v1/replicas/{name}/${verb}`, { name }, verb === "drill" ? { keep: PERIODS["1h"] } : {}),
  ],
});

/** @param {Api["ReplicaList"]} list */
const replicas = (list) =>
  table(
    "Replicas",
    list.replicas,
    [
      ["VM", (it) => names([it.name]), (it) => it.name],
      ["State", (it) => badge(it.state)],
      ["Peer", (it) => it.peer],
      ["Newest copy", (it) => (it.seals.length ? `${duration(it.age)} old` : "none"), (it) => it.age],
      ["Every", (it) => duration(it.every)],
      ["Details", (it) => html`<div class="prose">${it.detail} ${note(it.refusal ?? it.alert ?? it.problem)}</div>`],
      ["", (it) => verbs(it).map((verb) => button(act(verb, it.name)))],
    ],
    "No VM is replicated.",
  );

/** @param {Api["PeerList"]} list */
function peers(list) {
  if (!list.peers.length)
    return [empty("Replicas need a second cluster. This command invites one:"), command("trilith peer invite NAME")];
  return table("Peers", list.peers, [
    ["Cluster", (it) => it.name],
    ["State", (it) => [badge(it.paired ? "paired" : "invited"), note(it.problem)]],
    ["Addresses", (it) => it.addresses.join(", ")],
  ]);
}

export default () => [
  heading("Replicas", replicate()),
  card("Replicated VMs", shown(watch("/v1/replicas"), replicas)),
  card("Peer clusters", shown(watch("/v1/peers"), peers)),
];
