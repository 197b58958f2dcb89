// One VM: state, actions, graphs, settings, history.
import { backUp, replicate } from "../actions/copies.js";
import { edit } from "../actions/describe.js";
import { control, deleteSnapshot, move, remove, rollBack, snapshot, start, stop } from "../actions/vms.js";
import { duration, labels, size } from "../format.js";
import { graphs } from "../graphs.js";
import { lastChanges } from "../parts.js";
import { live, may, watch } from "../state.js";
import { button, card, empty, facts, heading, html, link, loaded, note, nothing, shown, table, when } from "../ui.js";
import { vmState } from "./vms.js";

/** @param {Vm} vm */
function actions({ name, state, power }) {
  const [names, isOn] = [[name], ["running", "paused", "stopping"].includes(state)];
  return [
    isOn && may("user")
      ? html`<a class="button primary" href="/console#${name}/serial">Console</a>`
      : html`<button disabled>Console</button>`,
    button(start(names), power !== "on" || state === "off"),
    button(stop(names), state !== "off"),
    button(control("restart", names), isOn),
    button(control("reset", names), isOn),
    button(control(state === "paused" ? "resume" : "suspend", names), isOn),
    button(snapshot(name)),
    button(move(names)),
    button(remove(names)),
  ];
}

/** @param {Vm} vm */
function settings(vm) {
  const { cpus, memory, disks = [], nics = [], firmware = "uefi", secure_boot, tpm, ha, iso, notes } = vm.spec;
  return facts({
    CPUs: cpus,
    Memory: size(memory),
    Disks: disks
      .map((it) =>
        [size(it.size), it.image && `from ${it.image}`, it.pool && `in ${it.pool}`].filter(Boolean).join(" "),
      )
      .join("\n"),
    Volumes: vm.volumes?.join(", "),
    CD: iso,
    Networks:
      nics.map((it) => it.network + (it.groups?.length ? ` (${it.groups.join(", ")})` : "")).join("\n") || "none",
    Firmware: [firmware.toUpperCase(), secure_boot && "Secure Boot", tpm && "TPM"].filter(Boolean).join(", "),
    "High availability": ha === false ? "off" : "on",
    Labels: labels(vm).join(", "),
    Notes: notes,
    Created: [when(vm.created), ` by ${vm.creator}`],
    ID: vm.id,
  });
}

/** @param {Vm} vm */
function copies({ name }) {
  const replica = watch("/v1/replicas").data?.replicas.find((it) => it.name === name);
  const snapshots = shown(watch("/v1/vms/{name}/snapshots", { name }, 15), (list) =>
    table(
      "Snapshots",
      list.snapshots,
      [
        ["Snapshot", (it) => it.name],
        ["Taken", (it) => when(it.created)],
        ["Freeze", (it) => it.freeze ?? ""],
        ["", (it) => [button(rollBack(name, it.name)), button(deleteSnapshot(name, it.name))]],
      ],
      "No snapshots.",
    ),
  );
  const age = replica?.seals.length ? `${duration(replica.age)} old` : "no copy yet";
  return [
    facts({
      Replica: replica ? `in ${replica.peer}, ${age}` : "none",
      Backups: html`<a href="#/backups?name=${name}">Backups of ${name}</a>`,
    }),
    snapshots,
  ];
}

/** @param {string} name */
export default function page(name) {
  const vm = live.vms.get(name);
  if (!vm) return [heading(name), loaded(() => empty("There is no VM with this name."))];
  return [
    heading(name, actions(vm), vmState(vm)),
    html`<p class="summary">
      <span>Node ${link("nodes", vm.node)}</span>
      <span>${vm.addresses?.join(", ") || "No known address"}</span>
      ${may("admin") ? html`<a href="#/logs?vm=${name}">Logs</a>` : nothing}
    </p>`,
    note(vm.problem, "bad"),
    note(vm.needs_restart && "Some settings take effect at the next restart."),
    graphs(["vm-cpu", "vm-memory", "vm-disk", "vm-network"], name),
    html`<div class="columns">
      ${card("Settings", settings(vm), button(edit(vm)))} ${card("Copies", copies(vm), [backUp(name), replicate(name)])}
    </div>`,
    lastChanges(name),
  ];
}
