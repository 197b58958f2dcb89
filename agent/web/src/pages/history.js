// The search in past tasks, requests and alerts.
import { filters, line, options, since } from "../forms.js";
import { historyTable } from "../parts.js";
import { param, setParams, watch } from "../state.js";
import { card, command, heading, html, shown } from "../ui.js";

/** @type {Field[]} */
const FIELDS = [
  { name: "search", label: "Text" },
  { name: "kind", label: "Kind", choices: [["", "All"], "task", "audit", "alert"] },
  { name: "who", label: "Who" },
  { name: "object", label: "Object" },
  { name: "since", label: "Period", choices: [["", "All"], "1h", "1d", "7d", "30d"] },
];

export default function history() {
  const { search, ...rest } = Object.fromEntries(FIELDS.map(({ name }) => [name, param(name)]));
  const answer = watch("/v1/history", {
    ...rest,
    search,
    since: since(rest.since),
    before: param("before"),
    limit: 50,
  });
  const next = answer.data?.next;
  const pages = html`<button ?disabled=${!param("before")} @click=${() => setParams({ before: "" })}>Newest</button>
    <button ?disabled=${!next} @click=${() => setParams({ before: String(next) })}>Older</button>`;
  return [
    heading("History"),
    filters(FIELDS),
    card("Entries", shown(answer, historyTable), pages),
    command(line(["history", ...(search ? [search] : []), ...options(rest)])),
  ];
}
