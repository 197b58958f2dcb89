// Actions that copy VMs to a target for backups, or to a peer cluster.
import { change } from "../api.js";
import { PERIODS, options, words } from "../forms.js";
import { watch } from "../state.js";
import { button } from "../ui.js";

/** The button for a backup of one VM, or of any. */
export function backUp(vm = "") {
  const targets = watch("/v1/targets", {}, 60).data?.targets ?? [];
  const choices = targets.filter((it) => !it.read_only && !it.foreign).map((it) => it.name);
  /** @type {Action} */
  const action = {
    verb: "Back up",
    fields: [
      { name: "vms", label: "VMs", value: vm, hint: "all, and the state of the cluster" },
      { name: "target", label: "Target", choices },
    ],
    command: ({ vms, target }) => ["backup", "create", ...words(vms), ...options({ target })],
    changes: ({ vms, target }) => [change("post", "/v1/targets/{target}/backups", { target }, { vms: words(vms) })],
    next: () => "#/backups",
  };
  return button(action, choices.length > 0, vm ? "" : "primary");
}

/** The button that starts the replication of a VM. */
export function replicate(vm = "") {
  const choices = (watch("/v1/peers").data?.peers ?? []).filter((it) => it.paired).map((it) => it.name);
  const replicas = watch("/v1/replicas").data?.replicas;
  /** @type {Action} */
  const action = {
    verb: "Replicate",
    fields: [
      { name: "name", label: "VM", value: vm, required: true },
      { name: "to", label: "Peer cluster", choices },
      { name: "every", label: "Every", choices: ["5m", "15m", "1h", "8h", "1d"], value: "15m" },
    ],
    command: ({ name, to, every }) => ["vm", "replicate", name || "NAME", ...options({ to, every })],
    changes({ name, to, every }) {
      const rate = replicas?.find((it) => it.name === name)?.rate;
      return [change("put", "/v1/replicas/{name}", { name }, { to, every: PERIODS[every], rate })];
    },
  };
  return button(action, choices.length > 0, vm ? "" : "primary");
}
