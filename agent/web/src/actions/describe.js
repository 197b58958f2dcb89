// Actions that create VMs, from an image or from another VM.
import { change } from "../api.js";
import { NAME, lines, localZone, options, parseLabels, words } from "../forms.js";
import { bytes, diskBytes } from "../units.js";
import { live } from "../state.js";
import { table } from "../ui.js";
import { moment } from "./copies.js";

/** The most VMs of one request. */
const MOST = 200;

/** The parts that the text between braces stands for. @param {string} inside */
function parts(inside) {
  const [, first, last] = inside.match(/^(\d+)\.\.(\d+)$/) ?? [];
  if (!first) return inside.split(",");
  const width = /^0\d/.test(first) || /^0\d/.test(last) ? Math.max(first.length, last.length) : 0;
  const length = Math.min(Math.abs(+last - +first), MOST) + 1;
  return Array.from({ length }, (_, index) => String(Math.min(+first, +last) + index).padStart(width, "0"));
}

/** @param {string} word @returns {string[]} */
function alternatives(word) {
  const [, before, inside, after] = word.match(/^(.*?){(.*?)}(.*)$/) ?? [];
  if (inside === undefined) return [word];
  const ends = alternatives(after);
  const names = parts(inside).flatMap((part) => ends.map((end) => before + part + end));
  if (names.length > MOST) throw new Error(`${word} must stand for 1 to ${MOST} names`);
  return names;
}

/** Expands names such as web{01..20} and web{a,b}, like the command line. @param {string} text */
const expand = (text) => (text.match(/(?:{[^}]*}|[^\s,])+/g) ?? []).flatMap(alternatives);

/** The request for new VMs, with the defaults of `trilith vm create`. @param {Values} it @returns {Api["CreateVms"]} */
function request(it) {
  const names = expand(it.name);
  const size = it.disk ? diskBytes(it.disk) : it.iso ? bytes("32GiB") : (live.images.get(it.image)?.size ?? 0);
  const [isWindows, second_iso] = [it.os === "windows", it.drivers || undefined];
  const isSecure = (isWindows && !it.firmware) || undefined;
  return {
    names,
    power: it.stopped ? "off" : "on",
    seed: { ssh_keys: lines(it.keys), user_data: it.data ? `${it.data}\n` : undefined },
    spec: {
      cpus: +it.cpus,
      memory: bytes(it.memory),
      disks: [{ size, image: it.iso ? undefined : it.image, bus: isWindows ? "sata" : undefined }],
      iso: it.iso ? it.image : undefined,
      firmware: it.firmware ? "bios" : "uefi",
      nics: it.network === "none" ? [] : [{ network: it.network, model: isWindows ? "e1000e" : undefined }],
      secure_boot: isSecure,
      tpm: isSecure,
      shutdown_timeout: isWindows ? 1200 : undefined,
      freeze: isWindows ? false : undefined,
      hardware: isWindows
        ? { os: "windows", clock: localZone(), no_seed: !it.keys && !it.data, no_nesting: true, second_iso }
        : second_iso
          ? { second_iso }
          : undefined,
      labels: parseLabels(it.labels),
      placement: it.spread ? { spread: names[0].replace(/-*\d*$/, "") || names[0] } : undefined,
    },
  };
}

/** @param {string[]} networks @returns {Field[]} */
const fields = (networks) => [
  { ...NAME, hint: "web1 or web{01..20}" },
  { name: "image", label: "Image", choices: [...live.images.keys()].sort(), required: true },
  {
    name: "os",
    label: "OS",
    choices: [
      ["", "Linux or other"],
      ["windows", "Windows"],
    ],
  },
  { name: "cpus", label: "CPUs", type: "number", value: 2, required: true },
  { name: "memory", label: "Memory", value: "2GiB", required: true },
  { name: "disk", label: "Disk", hint: "size of the image" },
  { name: "network", label: "Network", choices: ["upstream", ...networks, "none"] },
  {
    name: "firmware",
    label: "Firmware",
    choices: [
      ["", "UEFI"],
      ["bios", "BIOS"],
    ],
  },
  { name: "drivers", label: "Second CD", choices: [["", "Empty"], ...[...live.images.keys()].sort()] },
  { name: "labels", label: "Labels", hint: "team=shop" },
  { name: "keys", label: "Public SSH keys (keys.pub)", type: "textarea" },
  { name: "data", label: "User data for cloud-init (user-data.yaml)", type: "textarea" },
  { name: "iso", label: "Use the image as a CD, with an empty disk (32GiB by default)", type: "checkbox" },
  { name: "spread", label: "Spread the VMs over the nodes", type: "checkbox" },
  { name: "stopped", label: "Do not start yet", type: "checkbox" },
];

/** The plan for new VMs, and the page that shows them. @type {Pick<Action, "plan" | "next">} */
const PLACED = {
  plan: (/** @type {Api["VmList"][]} */ [{ vms }]) =>
    table("Plan", vms, [
      ["VM", (vm) => vm.name],
      ["Node", (vm) => vm.node],
    ]),
  next: ({ name }) => (expand(name).length === 1 ? `#/vms/${expand(name)[0]}` : "#/vms"),
};

/** @param {string[]} networks @returns {Action} */
export const create = (networks) => ({
  verb: "Create VM",
  text: live.images.size ? undefined : "There is no image yet. Add one on the page Images.",
  fields: fields(networks),
  command: ({ name, image, cpus, memory, disk, network, firmware, ...it }) => [
    ...["vm", "create", ...words(name || "NAME")],
    ...options({ [it.iso ? "iso" : "image"]: image, cpus, memory, disk, network, firmware, label: words(it.labels) }),
    ...options(it.os ? { os: it.os, clock: localZone() ?? "utc", seed: !!it.data } : {}),
    ...options({ "second-iso": it.drivers }),
    ...options({ "ssh-key": it.keys && "keys.pub", "user-data": it.data && "user-data.yaml" }),
    ...options({ spread: !!it.spread, stopped: !!it.stopped }),
  ],
  changes: (values) => [change("post", "/v1/vms", {}, request(values))],
  warning({ os, firmware, keys, data }) {
    const devices = `SATA, e1000e, ${firmware ? "" : "Secure Boot, a TPM, "}`;
    const seed = keys || data ? " It sees keys and user data only with the driver for virtio-scsi." : "";
    return os && `Windows gets ${devices}and the time zone of this computer.${seed}`;
  },
  ...PLACED,
});

/** @param {Vm} vm @param {string[]} snapshots @returns {Action} */
export const clone = (vm, snapshots) => ({
  verb: "Clone",
  object: vm.name,
  text: "The VM may run. A clone gets its own Ethernet addresses, and is not protected.",
  warning: ({ stopped }) =>
    !stopped && (vm.spec.hardware?.no_seed || !vm.spec.disks?.some((it) => it.image))
      ? "Without cloud-init, it starts with the host name, the SSH host keys and any fixed address of this VM."
      : "",
  fields: [
    { ...NAME, hint: "web2 or web{02..20}" },
    moment(snapshots),
    { name: "stopped", label: "Do not start yet", type: "checkbox" },
  ],
  command: ({ name, snapshot, stopped }) => [
    ...["vm", "clone", vm.name, ...words(name || "NAME")],
    ...options({ snapshot, stopped: !!stopped }),
  ],
  changes({ name, snapshot, stopped }) {
    const origin = { from: vm.name, snapshot: snapshot || undefined, spec: { ...vm.spec, protect: false } };
    return [change("post", "/v1/vms", {}, { ...origin, names: expand(name), power: stopped ? "off" : "on" })];
  },
  ...PLACED,
});
