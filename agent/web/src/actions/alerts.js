// Actions on alerts.
import { change } from "../api.js";
import { PERIODS, options } from "../forms.js";
import { badge, table } from "../ui.js";

/** @param {Alert} alert @returns {Action} */
export const acknowledge = ({ id, text }) => ({
  verb: "Acknowledge",
  role: "user",
  text,
  command: () => ["alert", "ack", id],
  changes: () => [change("post", "/v1/alerts/{id}/acknowledge", { id })],
});

/** Silences one alert, those of a node, or all. @param {{alert?: string, node?: string}} scope @returns {Action} */
export const silence = ({ alert, node }) => ({
  verb: alert ? "Silence" : "Silence alerts",
  object: alert ?? `of ${node ?? "the whole cluster"}`,
  text: "No notifications are sent during this time.",
  fields: [
    { name: "period", label: "For", choices: ["15m", "2h", "8h", "1d", "7d"], value: "2h" },
    { name: "reason", label: "Reason" },
  ],
  command: ({ period, reason }) => [
    "alert",
    "silence",
    ...(alert ? [alert] : []),
    ...options({ node, for: period, reason }),
  ],
  changes: ({ period, reason }) => [
    change("post", "/v1/silences", {}, { alert, node, seconds: PERIODS[period], reason: reason || undefined }),
  ],
});

/** @param {string} id @returns {Action} */
export const unsilence = (id) => ({
  verb: "End",
  object: "the silence",
  command: () => ["alert", "unsilence", id],
  changes: () => [change("delete", "/v1/silences/{id}", { id })],
});

/** @type {Action} */
export const test = {
  verb: "Send a test",
  text: "Each receiver in the cluster file gets a test message.",
  command: () => ["alert", "test"],
  changes: () => [change("post", "/v1/alerts/test")],
  result: (/** @type {Api["Deliveries"][]} */ [{ results }]) =>
    table(
      "Results",
      results,
      [
        ["Receiver", (it) => it.receiver],
        ["Result", (it) => [badge(it.error ? "failed" : "done"), " ", it.error]],
      ],
      "The cluster file has no receivers.",
    ),
};
