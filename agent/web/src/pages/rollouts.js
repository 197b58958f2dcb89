// The progress of a rollout. Only an operator's certificate can control one, so this page shows the commands.
import { watch } from "../state.js";
import { badge, bar, card, command, empty, facts, heading, html, link, note, progress, shown, table } from "../ui.js";

/** The arguments of `trilith upgrade` that fit the state, by their effect. @param {Overview["rollout"]} rollout */
function choices({ state, version, resumable }) {
  if (state === "running" || state === "blocked") return { Pause: "--pause", Abort: "--abort" };
  if (state === "paused" || resumable) return { Resume: "--resume", Abort: "--abort" };
  if (state === "halted") return { "Try again": `${version} --again`, Abort: "--abort" };
  return { "Show the plan": "VERSION --plan", Start: "VERSION" };
}

/** @param {Overview["rollout"]} rollout */
function summary({ state, version, done = { of: 0, all: 0 }, reasons = [] }) {
  if (state === "unknown") return card("State", note("No coordinator reports the rollout."));
  if (state === "idle") return card("State", empty("No rollout is running."));
  const body = html`<p aria-live="polite">${done.of} of ${done.all} nodes are upgraded.</p>
    ${bar(done.all, done.of)} ${reasons.map((it) => note(`${it.object}: ${it.reason}`))}`;
  return card(`Release ${version}`, body, progress(state));
}

/** @param {Overview} overview */
function view({ rollout, nodes }) {
  /** @param {Overview["nodes"][number]} node */
  function step({ name, release }) {
    if (!rollout.version || rollout.state === "idle") return "–";
    return badge(name === rollout.upgrading ? "upgrading" : release === rollout.version ? "done" : "pending");
  }
  const lines = Object.entries(choices(rollout)).map(([effect, words]) => [
    effect,
    command(`trilith upgrade ${words}`),
  ]);
  return [
    summary(rollout),
    card(
      "Nodes",
      table("Nodes", nodes, [
        ["Node", (it) => link("nodes", it.name)],
        ["State", (it) => badge(it.state)],
        ["Release", (it) => it.release ?? "–"],
        ["Upgrade", step],
      ]),
    ),
    card("Commands", facts(Object.fromEntries(lines))),
  ];
}

export default () => [heading("Rollouts"), shown(watch("/v1/overview"), view)];
