// Storage for other hosts, by iSCSI and NFS.
import { address, change } from "../api.js";
import { size } from "../format.js";
import { NAME, PERIODS, exact, options, words } from "../forms.js";
import { bytes, diskBytes } from "../units.js";
import { watch } from "../state.js";
import { badge, button, card, heading, html, link, note, shown, table } from "../ui.js";

const KINDS = { iscsi: "iSCSI", nfs: "NFS" };
/** @type {Record<string, string>} */
const TONES = { serving: "good", unready: "warn", unknown: "bad" };
/** @type {Field} */
const CLIENTS = {
  name: "clients",
  label: "Clients",
  type: "textarea",
  hint: "iSCSI: names of initiators. NFS: addresses or subnets.",
  required: true,
};

/** @type {Action} */
const create = {
  verb: "Create share",
  fields: [
    NAME,
    { name: "kind", label: "Protocol", choices: Object.entries(KINDS), value: "iscsi" },
    { name: "size", label: "Size", value: "1TiB", required: true },
    { name: "pool", label: "Pool", hint: "machines" },
    { name: "address", label: "Address", hint: "192.0.2.10/24", required: true },
    { name: "router", label: "Router" },
    { name: "network", label: "Network", hint: "upstream" },
    { name: "memory", label: "Memory of the gateway", hint: "2GiB" },
    CLIENTS,
  ],
  command: ({ name, kind, address, clients, ...rest }) => [
    "share",
    "create",
    name || "NAME",
    ...options({
      [kind]: true,
      address: address || "192.0.2.10/24",
      clients: words(clients).join() || "CLIENTS",
      ...rest,
    }),
  ],
  changes: (it) => [
    change(
      "post",
      "/v1/shares",
      {},
      {
        name: it.name,
        kind: it.kind === "nfs" ? "nfs" : "iscsi",
        size: diskBytes(it.size),
        address: it.address,
        clients: words(it.clients),
        pool: it.pool || undefined,
        router: it.router || undefined,
        network: it.network || undefined,
        memory: it.memory ? bytes(it.memory) : undefined,
      },
    ),
  ],
  plan: ([it]) => html`<p>Its gateway will run on ${it.node}.</p>`,
};

/** @param {Api["ShareView"]} share @returns {Action} */
const clients = ({ name, spec }) => ({
  verb: "Set clients",
  object: `of ${name}`,
  danger: true,
  text: "A client that is left out loses the share at once.",
  fields: [{ ...CLIENTS, value: spec.clients.join("\n") }],
  command: (it) => ["share", "set", name, ...options({ clients: words(it.clients).join() })],
  changes: (it) => [change("patch", "/v1/shares/{name}", { name }, { clients: words(it.clients) })],
});

/** @param {Api["ShareView"]} share @returns {Action} */
const resize = ({ name, size }) => ({
  verb: "Resize",
  object: name,
  fields: [{ name: "size", label: "Size", value: exact(size), required: true }],
  command: ({ size }) => ["share", "resize", name, size],
  changes: ({ size }) => [change("patch", "/v1/shares/{name}", { name }, { size: diskBytes(size) })],
});

/** @param {Api["ShareView"]} share @returns {Action} */
const secret = ({ name }) => ({
  verb: "Show secret",
  object: `of ${name}`,
  command: () => ["share", "secret", name],
  changes: () => [{ method: "GET", url: address("/v1/shares/{name}/secret", { name }) }],
  result: ([it]) => html`<p>CHAP name <code>${it.user}</code>, secret <code>${it.secret}</code></p>`,
});

/** @param {Api["ShareView"]} share @returns {Action} */
const remove = ({ name }) => ({
  verb: "Delete",
  object: name,
  danger: true,
  text: "Its clients lose it at once. It stays in the trash of VMs for 24 hours.",
  command: () => ["share", "delete", name],
  changes: () => [change("post", "/v1/shares/{name}/trash", { name }, { keep: PERIODS["1d"] })],
});

/** @param {Api["ShareView"]} it */
const actions = (it) =>
  [...(it.spec.kind === "iscsi" ? [secret] : []), clients, resize, remove].map((make) => button(make(it)));

/** @param {Api["ShareList"]} list */
const shares = (list) =>
  table(
    "Shares",
    list.shares,
    [
      ["Name", (it) => link("vms", it.name), (it) => it.name],
      ["State", (it) => [badge(it.state, TONES[it.state]), note(it.problem)]],
      ["Size", (it) => size(it.size), (it) => it.size],
      [
        "Target",
        (it) =>
          html`<div class="prose">${KINDS[it.spec.kind]} at ${it.spec.address.split("/")[0]}<br />${it.target}</div>`,
      ],
      ["Clients", (it) => html`<div class="prose">${it.spec.clients.join(", ")}</div>`],
      ["", actions],
    ],
    "A share serves storage to ESXi and other hosts.",
  );

export default () => [
  heading("Shares", button(create, true, "primary")),
  card("iSCSI and NFS", shown(watch("/v1/shares"), shares)),
];
