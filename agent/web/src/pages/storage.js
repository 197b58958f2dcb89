// The state of Ceph, and the space in its pools.
import { size } from "../format.js";
import { graphs } from "../graphs.js";
import { room } from "../parts.js";
import { watch } from "../state.js";
import { badge, bar, card, facts, heading, html, note, shown, table, when } from "../ui.js";

/** @param {Overview} overview */
function health({ storage, capacity }) {
  if (!storage) return note("No node reports the state of Ceph.");
  const state = facts({
    Data: storage.outdated ? badge("unknown without a manager", "warn") : badge(storage.data),
    OSDs: `${storage.osds.of} of ${storage.osds.all} up`,
    "Raw space": storage.space && `${size(storage.space.size)}, ${storage.space.used} % used`,
    "No free space": capacity?.storage_full && when(capacity.storage_full),
  });
  return html`<div class="columns">${state} ${room("For VMs", capacity?.storage, size)}</div>`;
}

/** @param {Api["PoolList"]} list */
const pools = (list) =>
  table("Pools", list.pools, [
    ["Pool", (it) => it.name],
    ["Fill", (it) => bar(it.used + it.free, it.promised, it.used)],
    ["Used", (it) => size(it.used)],
    ["Free", (it) => [size(it.free), " ", it.full ? badge("full", "warn") : ""]],
    [
      "Promised",
      (it) => [size(it.promised), " ", it.promised > it.used + it.free ? badge("overcommitted", "warn") : ""],
    ],
  ]);

/** @param {Api["Usage"]} usage */
const largest = (usage) =>
  table("Largest", usage.consumers.slice(0, 20), [
    ["Name", (it) => it.name],
    ["Kind", (it) => `${it.kind === "vm" ? "VM" : it.kind}${it.in_trash ? " in the trash" : ""}`],
    ["Used", (it) => size(it.used)],
    ["In snapshots", (it) => size(Object.values(it.snapshots).reduce((sum, used) => sum + used, 0))],
    ["Pools", (it) => it.pools.join(", ")],
  ]);

export default () => [
  heading("Storage"),
  card("State", shown(watch("/v1/overview"), health)),
  card("Pools", shown(watch("/v1/pools", {}, 30), pools)),
  card("Largest", shown(watch("/v1/usage", {}, 60), largest)),
  graphs(["storage-space", "storage-traffic", "osd-latency", "osd-space"]),
];
