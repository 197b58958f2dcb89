// The settings of a VM, apart from its disks and cards. Each has the effect of its option in `trilith vm set`.
import { change } from "../api.js";
import { pairs } from "../format.js";
import { lines, localZone, options, parseLabels, period, words } from "../forms.js";
import { bytes, seconds } from "../units.js";
import { amount, editor, option, sized, text, toggle } from "../settings.js";
import { live } from "../state.js";

/** The keys that a text with labels no longer has. @param {object | undefined} labels @param {string} now */
const removed = (labels, now) =>
  Object.keys(labels ?? {}).filter((key) => !words(now).some((it) => it.startsWith(`${key}=`)));

/** @param {Draft} spec @returns {Setting[]} */
const general = (spec) => [
  amount(spec, "cpus", { name: "cpus", label: "CPUs", required: true }),
  sized(spec, "memory", { name: "memory", label: "Memory", required: true }, bytes),
  {
    name: "labels",
    label: "Labels",
    value: pairs(spec.labels).join(" "),
    options: (it) => ({ label: words(it), "remove-label": removed(spec.labels, it) }),
    set: (it) => (spec.labels = parseLabels(it)),
  },
  text(spec, "notes", { name: "notes", label: "Notes", type: "textarea" }),
  toggle(spec, "protect", { name: "protect", label: "Protect from deletion" }),
  toggle(spec, "release_memory", { name: "release-memory", label: "Release memory while off" }),
];

/** @param {Vm} vm */
export const edit = (vm) => editor(vm, general, { object: vm.name });

/** @param {Draft} spec @returns {Setting} */
function bootOrder(spec) {
  const { netboot, boot_disk, more_boot_disks = [] } = spec.hardware;
  const disks = [boot_disk, ...more_boot_disks].map((it) => `disk${it == null ? "" : it + 1}`);
  const drives = (spec.boot ?? ["disk", "cd"]).flatMap((it) => (it === "disk" ? disks : [it]));
  return {
    name: "boot",
    label: "Boot order",
    required: true,
    value: [netboot === "first" && "network", ...drives, netboot === "last" && "network"].filter(Boolean).join(","),
    options: (it) => ({ boot: words(it).join(",") }),
    set(value) {
      const order = words(value.toLowerCase());
      const netboot = order[0] === "network" ? "first" : order.at(-1) === "network" ? "last" : undefined;
      if (netboot) order.splice(netboot === "first" ? 0 : -1, 1);
      if (!order.every((it) => /^(cd|disk([1-9]\d*)?)$/.test(it)))
        throw new Error(
          `"${value}" is not a boot order: write disk or several such as disk2,disk1, cd, and first or last network`,
        );
      const numbers = order.filter((it) => it !== "cd").map((it) => (it === "disk" ? undefined : +it.slice(4) - 1));
      const more = numbers.slice(1).map((it) => it ?? spec.disks[0]?.number ?? 0);
      const kinds = order.map((it) => (it === "cd" ? "cd" : "disk"));
      spec.boot = kinds.filter((it, at) => it === "cd" || kinds[at - 1] !== "disk");
      spec.hardware.netboot = netboot;
      spec.hardware.boot_disk = numbers[0];
      spec.hardware.more_boot_disks = more.length ? more : undefined;
    },
  };
}

/** The field for a CD drive. @param {string} name @param {string} label @param {string} eject */
const drive = (name, label, eject) => ({
  name,
  label,
  choices: [["", "Empty"], ...[...live.images.keys()].sort()],
  options: (/** @type {string} */ it) => ({ [name]: it, [eject]: !it }),
});

/** @param {Draft} spec @returns {Setting[]} */
const board = (spec, { hardware } = spec) => [
  text(hardware, "os", { name: "os", label: "OS", choices: ["other", "windows"] }, "other"),
  text(spec, "firmware", {
    name: "firmware",
    label: "Firmware",
    choices: [
      ["uefi", "UEFI"],
      ["bios", "BIOS"],
    ],
    shown: spec.firmware?.toUpperCase(),
    set: (firmware) => Object.assign(spec, { firmware, secure_boot: undefined }),
  }),
  bootOrder(spec),
  amount(hardware, "revision", { name: "hardware", label: "Revision", choices: ["1", "2"] }, 1),
  text(spec, "iso", drive("iso", "CD", "eject")),
  text(hardware, "second_iso", drive("second-iso", "Second CD", "eject-second")),
  text(hardware, "cpu_model", { name: "cpu-model", label: "CPU model" }, "auto"),
  {
    ...text(hardware, "clock", { name: "clock", label: "Time zone of the clock" }, "utc"),
    set: (it) => (hardware.clock = it === "local" ? localZone() : /^(utc)?$/i.test(it) ? undefined : it),
  },
  {
    name: "devices",
    label: "PCI and USB devices",
    value: spec.devices?.join(" ") ?? "",
    options: (it) => ({ device: words(it), "remove-device": spec.devices?.filter((old) => !words(it).includes(old)) }),
    set: (it) => (spec.devices = words(it)),
  },
];

const SMBIOS = /** @type {const} */ (["uuid", "manufacturer", "product", "version", "serial", "sku", "family"]);

/** @param {Draft} spec @returns {Setting[]} */
function smbios({ hardware: { smbios } }) {
  /** @type {Setting["options"]} */
  const options = (_, all) => ({
    smbios: SMBIOS.filter((key) => all[key] !== (smbios[key] ?? "").trim()).map((key) => `${key}=${all[key]}`),
  });
  return SMBIOS.map((name) => text(smbios, name, { name, label: `SMBIOS ${name}`, options }));
}

/** A switch that is stored as its opposite. @param {Setting} it @returns {Setting} */
const inverse = (it) => ({ ...it, value: it.value ? "" : "on", set: (on, all) => it.set(on ? "" : "on", all) });

/** @param {Draft} spec @returns {Setting[]} */
const switches = (spec, { hardware } = spec) => [
  toggle(spec, "secure_boot", { name: "secure-boot", label: "Secure Boot" }),
  toggle(spec, "tpm", { name: "tpm", label: "TPM", options: (it) => (it ? { tpm: true } : undefined) }),
  inverse(toggle(hardware, "no_nesting", { name: "nesting", label: "Nested VMs" })),
  inverse(
    toggle(hardware, "no_seed", {
      name: "seed",
      label: "Disk for cloud-init",
      options: (it) => ({ seed: !!it, "no-seed": !it }),
    }),
  ),
];

/** @param {Vm} vm */
export const editHardware = (vm) =>
  editor(vm, (spec) => [...board(spec), ...smbios(spec), ...switches(spec)], {
    object: "the hardware",
    text: `Only CDs can change while the VM runs. A TPM cannot be removed. BIOS turns Secure Boot off, and a change of
      Secure Boot resets the boot entries of UEFI. After a change of the firmware or of Secure Boot, a TPM no longer
      unlocks disks: suspend BitLocker first.`,
  });

/** @param {Draft} spec @returns {Setting[]} */
function places({ placement }) {
  const anywhere = (/** @type {Values} */ all) => (all.on || all["node-label"] ? undefined : { anywhere: true });
  return [
    {
      name: "on",
      label: "Nodes",
      hint: "all",
      value: placement.nodes?.join(" ") ?? "",
      shown: placement.nodes?.join(", ") ?? "all",
      options: (it, all) => (it ? { on: words(it) } : anywhere(all)),
      set: (it) => (placement.nodes = words(it)),
    },
    {
      name: "node-label",
      label: "Labels of the node",
      value: pairs(placement.labels).join(" "),
      options: (it, all) => (removed(placement.labels, it).length ? anywhere(all) : { "node-label": words(it) }),
      set: (it) => (placement.labels = parseLabels(it)),
    },
    text(placement, "together", { name: "together", label: "Together with group" }),
    text(placement, "spread", { name: "spread", label: "Apart from group", options: () => undefined }),
  ];
}

/** The default seconds for a shutdown. @param {Draft} spec */
const usualShutdown = (spec) => (spec.hardware?.os === "windows" ? 1200 : 90);

/** @param {Draft} spec @returns {Setting[]} */
const running = (spec, { startup } = spec) => [
  amount(startup, "class", { name: "start-class", label: "Start class" }, 5),
  {
    name: "start-after",
    label: "Starts after VMs",
    value: startup.after?.join(" ") ?? "",
    options: (it) => option("start-after", words(it).join(",")),
    set: (it) => (startup.after = words(it)),
  },
  text(startup, "ready", {
    name: "ready",
    label: "Ready when",
    required: true,
    value: startup.port ?? startup.ready ?? "running",
    set: (it) =>
      Object.assign(startup, it.includes(":") ? { ready: "running", port: it } : { ready: it, port: undefined }),
  }),
  text(spec, "shutdown_timeout", {
    name: "shutdown-timeout",
    label: "Time for a shutdown",
    required: true,
    value: period(spec.shutdown_timeout ?? usualShutdown(spec)),
    set: (it) => (spec.shutdown_timeout = seconds(it) === usualShutdown(spec) ? undefined : seconds(it)),
  }),
  ...places(spec),
  toggle(spec, "ha", { name: "ha", label: "High availability" }, true),
  toggle(spec, "throttle", { name: "throttle", label: "Moves may slow it down" }, true),
  toggle(spec, "upgrade_restart", { name: "upgrade-restart", label: "Upgrades may restart it" }),
];

/** @param {Vm} vm */
export const editPlacement = (vm) =>
  editor(vm, running, {
    object: "start and placement",
    text: "Classes go from 0, which starts first, to 9. The sign that a VM is ready is running, agent, or ADDRESS:PORT.",
  });

/** @param {Draft} spec @returns {Setting[]} */
function limits(spec) {
  const { limits, snapshots } = spec;
  const kept = String(snapshots?.keep ?? 7);
  /** @type {Pick<Setting, "options" | "set">} */
  const schedule = {
    options: (_, { every, keep }) => ({ "snapshot-every": every || "0", "keep-snapshots": every && (keep || kept) }),
    set(_, { every, keep }) {
      if (!snapshots && !every) throw new Error('There is no schedule yet: also fill in "Snapshot every".');
      spec.snapshots = every && every !== "0" ? { every: seconds(every), keep: +(keep || kept) } : undefined;
    },
  };
  /** @type {Setting[]} */
  const all = [
    amount(limits, "cpu", { name: "cpu-limit", label: "CPU time in %", hint: "no limit" }),
    amount(limits, "iops", { name: "iops-limit", label: "IOPS per disk", hint: "no limit" }),
    sized(limits, "bandwidth", { name: "bandwidth-limit", label: "Data/s per disk", hint: "no limit" }),
    {
      name: "every",
      label: "Snapshot every",
      hint: "never",
      value: snapshots ? period(snapshots.every) : "",
      ...schedule,
    },
    { name: "keep", label: "Snapshots to keep", type: "number", value: snapshots?.keep ?? "", ...schedule },
    toggle(spec, "freeze", { name: "freeze", label: "Freeze file systems" }, true),
  ];
  return all.map((it) => (it.value ? it : { ...it, shown: it.hint }));
}

/** @param {Vm} vm */
export const editLimits = (vm) =>
  editor(vm, limits, {
    object: "limits and schedule",
    warning: ({ every, keep }) =>
      every && every !== "0" && keep && +keep < (vm.spec.snapshots?.keep ?? 0)
        ? `The oldest scheduled snapshots of ${vm.name} will be deleted.`
        : "",
  });

/** @param {string} name @returns {Action} */
export const seed = (name) => ({
  verb: "Change cloud-init",
  object: `of ${name}`,
  text: `Each text replaces the present one, and an empty field keeps it. cloud-init applies the change at the
    next boot.`,
  warning: ({ data, plain }) =>
    data || plain ? "With new user data, cloud-init repeats every step of it, also those that format disks." : "",
  fields: [
    { name: "keys", label: "Public SSH keys (keys.pub)", type: "textarea" },
    { name: "data", label: "User data (user-data.yaml)", type: "textarea" },
    { name: "network", label: "Network configuration (network.yaml)", type: "textarea" },
    { name: "plain", label: "Remove the user data instead", type: "checkbox" },
    { name: "dhcp", label: "Use DHCP instead of a network configuration", type: "checkbox" },
  ],
  command({ keys, data, network, plain, dhcp }) {
    const files = options({
      "user-data": plain ? "/dev/null" : data && "user-data.yaml",
      "network-config": dhcp ? "/dev/null" : network && "network.yaml",
    });
    return ["vm", "seed", name, ...options({ "ssh-key": (keys || !files.length) && "keys.pub" }), ...files];
  },
  changes(it) {
    if (!Object.values(it).some(Boolean)) throw new Error("There is nothing to change: fill in a field.");
    const body = {
      ssh_keys: it.keys ? lines(it.keys) : undefined,
      user_data: it.plain ? "" : it.data ? `${it.data}\n` : undefined,
      network_config: it.dhcp ? "" : it.network ? `${it.network}\n` : undefined,
    };
    return [change("patch", "/v1/vms/{name}/seed", { name }, body)];
  },
});

/** @param {string} name @returns {Action} */
export const enroll = (name) => ({
  verb: "Enroll certificates",
  object: `in ${name}`,
  text: `This adds Microsoft's certificates of 2023 for Secure Boot to a VM that is off. Suspend BitLocker first, or it
    asks for its recovery key.`,
  command: () => ["vm", "enroll", name],
  changes: () => [change("post", "/v1/vms/{name}/enroll", { name })],
});
