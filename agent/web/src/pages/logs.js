// The journals of all nodes.
import { filters, line, options, since } from "../forms.js";
import { live, may, param, watch } from "../state.js";
import { badge, card, command, empty, heading, html, note, nothing, shown, table } from "../ui.js";

const TIME = new Intl.DateTimeFormat(undefined, { dateStyle: "short", timeStyle: "medium", hour12: false });

/** @returns {Field[]} */
const fields = () => [
  { name: "search", label: "Text" },
  { name: "vm", label: "VM" },
  { name: "node", label: "Node", choices: [["", "All"], ...live.nodes.keys()] },
  { name: "unit", label: "Unit" },
  {
    name: "priority",
    label: "Priority",
    choices: [
      ["", "All"],
      ["4", "Warnings"],
      ["3", "Errors"],
    ],
  },
  { name: "since", label: "Period", choices: ["15m", "1h", "1d", "7d"], value: "1h" },
];

/** @param {number} priority */
const level = (priority) =>
  priority < 4 ? badge("error", "bad") : priority === 4 ? badge("warning", "warn") : nothing;

/** @param {Got<"/v1/logs">} logs */
const list = ({ lines, missing = {} }) => [
  Object.entries(missing).map(([node, reason]) => note(`The lines of ${node} are missing: ${reason}`)),
  table(
    "Lines",
    lines.toSorted((one, other) => other.at - one.at),
    [
      ["Time", (it) => TIME.format(it.at / 1000)],
      ["Node", (it) => it.node],
      ["Program", (it) => it.name],
      ["Message", (it) => html`<div class="prose">${level(it.priority)} <code>${it.text}</code></div>`],
    ],
    "No lines match.",
  ),
];

export default function logs() {
  if (!may("admin")) return [heading("Logs"), empty("Logs need the role admin.")];
  const values = Object.fromEntries(fields().map(({ name, value = "" }) => [name, param(name) || String(value)]));
  // The lines stay in place while a person reads them.
  const answer = watch("/v1/logs", { ...values, since: since(values.since), lines: 500 }, Infinity);
  return [
    heading("Logs"),
    filters(fields()),
    card("Newest lines", shown(answer, list)),
    command(line(["logs", ...options({ ...values, lines: "500" })])),
  ];
}
