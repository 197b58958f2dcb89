// Actions that describe a VM: its creation, and changes of its settings.
import { change } from "../api.js";
import { labels } from "../format.js";
import { NAME, bytes, exact, options, words } from "../forms.js";
import { live } from "../state.js";
import { table } from "../ui.js";

/** The most VMs of one request. */
const MOST = 200;

/** Expands names such as web{01..20}, like the command line. @param {string} text */
const expand = (text) =>
  words(text).flatMap((word) => {
    const [, before, first, last, after] = word.match(/^(.*){(\d+)\.\.(\d+)}(.*)$/) ?? [];
    if (!first) return [word];
    const [length, width] = [+last - +first + 1, /^0\d/.test(first) ? Math.max(first.length, last.length) : 0];
    if (length < 1 || length > MOST) throw new Error(`${word} must stand for 1 to ${MOST} names`);
    return Array.from({ length }, (_, index) => before + String(+first + index).padStart(width, "0") + after);
  });

/** @param {string} text */
function parseLabels(text) {
  const wrong = words(text).find((word) => word.split("=").length !== 2);
  if (wrong) throw new Error(`"${wrong}" is not a label: write KEY=VALUE`);
  return Object.fromEntries(words(text).map((word) => word.split("=")));
}

/** The request for new VMs, with the defaults of `trilith vm create`. @param {Values} it @returns {Api["CreateVms"]} */
function request(it) {
  const names = expand(it.name);
  const size = it.disk ? bytes(it.disk) : it.iso ? bytes("32GiB") : (live.images.get(it.image)?.size ?? 0);
  return {
    names,
    power: it.stopped ? "off" : "on",
    seed: { ssh_keys: it.keys.split(/\r?\n/).filter(Boolean), user_data: it.data ? `${it.data}\n` : undefined },
    spec: {
      cpus: +it.cpus,
      memory: bytes(it.memory),
      disks: [{ size, image: it.iso ? undefined : it.image }],
      iso: it.iso ? it.image : undefined,
      firmware: it.firmware ? "bios" : "uefi",
      nics: it.network === "none" ? [] : [{ network: it.network }],
      labels: parseLabels(it.labels),
      placement: it.spread ? { spread: names[0].replace(/-*\d*$/, "") || names[0] } : undefined,
    },
  };
}

/** @param {string[]} networks @returns {Field[]} */
const fields = (networks) => [
  { ...NAME, hint: "web1 or web{01..20}" },
  { name: "image", label: "Image", choices: [...live.images.keys()].sort(), required: true },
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
  { name: "labels", label: "Labels", hint: "team=shop" },
  { name: "keys", label: "Public SSH keys (keys.pub)", type: "textarea" },
  { name: "data", label: "User data for cloud-init (user-data.yaml)", type: "textarea" },
  { name: "iso", label: "Use the image as a CD, with an empty disk (32GiB by default)", type: "checkbox" },
  { name: "spread", label: "Spread the VMs over the nodes", type: "checkbox" },
  { name: "stopped", label: "Do not start yet", type: "checkbox" },
];

/** @param {string[]} networks @returns {Action} */
export const create = (networks) => ({
  verb: "Create VM",
  text: live.images.size ? undefined : "There is no image yet. Add one on the page Images.",
  fields: fields(networks),
  command: ({ name, image, cpus, memory, disk, network, firmware, ...it }) => [
    ...["vm", "create", ...words(name || "NAME")],
    ...options({ [it.iso ? "iso" : "image"]: image, cpus, memory, disk, network, firmware, label: words(it.labels) }),
    ...options({ "ssh-key": it.keys && "keys.pub", "user-data": it.data && "user-data.yaml" }),
    ...options({ spread: !!it.spread, stopped: !!it.stopped }),
  ],
  changes: (values) => [change("post", "/v1/vms", {}, request(values))],
  plan: (/** @type {Api["VmList"][]} */ [{ vms }]) =>
    table("Plan", vms, [
      ["VM", (vm) => vm.name],
      ["Node", (vm) => vm.node],
    ]),
  next: ({ name }) => (expand(name).length === 1 ? `#/vms/${expand(name)[0]}` : "#/vms"),
});

/** @param {Vm} vm @returns {Action} */
export const edit = (vm) => ({
  verb: "Edit",
  object: vm.name,
  fields: [
    { name: "cpus", label: "CPUs", type: "number", value: vm.spec.cpus, required: true },
    { name: "memory", label: "Memory", value: exact(vm.spec.memory), required: true },
    { name: "labels", label: "Labels", value: labels(vm).join(" ") },
    { name: "notes", label: "Notes", type: "textarea", value: vm.spec.notes ?? "" },
  ],
  command({ cpus, memory, notes, labels }) {
    const label = words(labels);
    const removed = Object.keys(vm.spec.labels ?? {}).filter((key) => !label.some((it) => it.startsWith(`${key}=`)));
    const text = notes === (vm.spec.notes ?? "") ? [] : [`--notes=${notes}`];
    return ["vm", "set", vm.name, ...options({ cpus, memory, label, "remove-label": removed }), ...text];
  },
  changes({ cpus, memory, notes, labels }) {
    const spec = {
      ...vm.spec,
      cpus: +cpus,
      memory: bytes(memory),
      labels: parseLabels(labels),
      notes: notes || undefined,
    };
    return [{ ...change("patch", "/v1/vms/{name}", { name: vm.name }, { spec }), version: vm.version }];
  },
});
