// All nodes, their quorums, and the hold of fencing.
import { balance } from "../actions/vms.js";
import { change } from "../api.js";
import { PERIODS } from "../forms.js";
import { graphs } from "../graphs.js";
import { nodeTable } from "../parts.js";
import { watch } from "../state.js";
import { badge, button, card, facts, heading, link, note, shown, table, when } from "../ui.js";

/** @type {Values} */
const SERVICES = { zookeeper: "ZooKeeper", "ceph-monitors": "Ceph monitors", postgres: "PostgreSQL" };

/** @type {Action} */
const hold = {
  verb: "Hold fencing",
  text: "For work on switches or cables: no node is fenced, and no VM is started elsewhere.",
  fields: [{ name: "period", label: "For", choices: ["15m", "1h", "2h", "8h", "1d"], value: "1h" }],
  command: ({ period }) => ["cluster", "hold", "--for", period],
  changes: ({ period }) => [change("put", "/v1/hold", {}, { seconds: PERIODS[period] })],
};

/** @type {Action} */
const endHold = {
  verb: "End the hold",
  command: () => ["cluster", "hold", "--end"],
  changes: () => [change("delete", "/v1/hold")],
};

/** @param {Overview} overview */
const quorums = (overview) =>
  table("Quorums", overview.quorums, [
    ["Service", (it) => SERVICES[it.service] ?? it.service],
    ["State", (it) => badge(it.state)],
    ["Leader", (it) => link("nodes", it.leader)],
    [
      "Members",
      (it) =>
        Object.entries(it.members)
          .map((pair) => pair.join(": "))
          .join(", "),
    ],
  ]);

/** @param {Api["Balancing"]} state */
const balancing = ({ mode, paused, suggestions, unmeasured }) => [
  facts({ "vms.balance": mode, Paused: paused, "Not measured": unmeasured.join(", ") }),
  table(
    "Suggested moves",
    suggestions,
    [
      ["VM", (it) => link("vms", it.vm)],
      ["Node", (it) => it.from],
      ["New node", (it) => it.to],
      ["Reason", (it) => it.reason],
    ],
    "No moves are suggested.",
  ),
];

export default function nodes() {
  const held = watch("/v1/availability").data?.hold;
  return [
    heading("Nodes", [button(balance), button(held ? endHold : hold)]),
    note(held && [`${held.creator} holds fencing. The hold ends `, when(held.until), "."]),
    card("All nodes", nodeTable()),
    card("Quorums", shown(watch("/v1/overview"), quorums)),
    card("Suggested moves", shown(watch("/v1/balance", {}, 30), balancing)),
    graphs(["node-cpu", "node-memory"]),
  ];
}
