// The backups on each target, and their jobs.
import { backUp } from "../actions/copies.js";
import { change } from "../api.js";
import { size } from "../format.js";
import { NAME, options } from "../forms.js";
import { live, param, refresh, watch } from "../state.js";
import { badge, bar, button, card, empty, heading, html, note, nothing, progress, shown, table, when } from "../ui.js";

/** The time of a backup, from its ID `SERIES.NUMBER.TIME.JOB`. @param {Api["Backup"]} backup */
const taken = (backup) => +backup.id.split(".")[2];
/** The same for the option `--at`. @param {Api["Backup"]} backup */
const at = (backup) => new Date(taken(backup) * 1000).toISOString().replace(".000", "");

/** @param {string} target @param {Api["Backup"]} backup @returns {Action} */
const restore = (target, backup) => ({
  verb: "Restore",
  object: backup.name,
  text: "This creates a VM from the backup. No existing VM changes.",
  fields: [
    { ...NAME, value: backup.name + (live.vms.has(backup.name) ? "-restored" : "") },
    { name: "start", label: "Start it", type: "checkbox" },
  ],
  command: ({ name, start }) => [
    "backup",
    "restore",
    backup.name,
    ...options({ at: at(backup), as: name !== backup.name && name, start: !!start, target }),
  ],
  changes({ name, start }) {
    const body = { name: name === backup.name ? undefined : name, start: !!start };
    return [change("post", "/v1/targets/{target}/backups/{id}/restore", { target, id: backup.id }, body)];
  },
});

/** @param {string} target @param {Api["Backup"]} backup @returns {Action} */
const remove = (target, backup) => ({
  verb: "Delete",
  object: `this backup of ${backup.name}`,
  role: "owner",
  danger: true,
  command: () => ["backup", "delete", backup.name, ...options({ at: at(backup), target })],
  changes: () => [change("delete", "/v1/targets/{target}/backups/{id}", { target, id: backup.id })],
});

/** @param {string} target @returns {Action} */
const verify = (target) => ({
  verb: "Verify",
  object: target,
  text: "All backups on this target are read and checked.",
  command: () => ["backup", "verify", "--target", target],
  changes: () => [change("post", "/v1/targets/{target}/verify", { target })],
});

/** @param {Api["BackupJob"]} job @returns {Action} */
const cancel = ({ id, action }) => ({
  verb: "Cancel job",
  text: action,
  command: () => ["backup", "cancel", id],
  changes: () => [change("delete", "/v1/jobs/{id}", { id })],
});

/** @param {Api["TargetView"]} view */
function backups({ name: target, read_only }) {
  const name = param("name");
  const list = shown(watch("/v1/targets/{target}/backups", { target, name }, 300), (list) =>
    table(
      `Backups on ${target}`,
      list.backups,
      [
        ["Name", (it) => html`<a href="#/backups?name=${it.name}">${it.name}</a>`, (it) => it.name],
        ["Taken", (it) => when(taken(it)), taken],
        ["Schedule", (it) => it.schedule ?? "–"],
        ["Size", (it) => size(it.size), (it) => it.size],
        ["Added", (it) => size(it.added)],
        ["Freeze", (it) => it.freeze ?? ""],
        ["Verified", (it) => (it.problem ? [badge("damaged"), note(it.problem, "bad")] : when(it.verified))],
        ["", (it) => [button(restore(target, it), !it.name.startsWith("_")), button(remove(target, it), !read_only)]],
      ],
      "No backups.",
    ),
  );
  return card(`${name ? "All" : "Newest"} on ${target}`, list, button(verify(target)));
}

/** The IDs of the jobs that had ended at the last drawing. @type {string | undefined} */
let ended;

/** @param {Api["JobList"]} list */
function jobs(list) {
  // Listing a target is expensive, so it is repeated seldom, and when a job has ended.
  const now = list.jobs.map((it) => (it.finished ? it.id : "")).join("");
  if ((ended ?? now) !== now) refresh();
  ended = now;
  return table(
    "Jobs",
    list.jobs.toSorted((one, other) => other.created - one.created),
    [
      ["Job", (it) => it.action],
      ["State", (it) => progress(it.state)],
      ["Target", (it) => it.target],
      ["Started", (it) => [when(it.created), ` by ${it.creator}`]],
      [
        "Progress",
        (it) =>
          html`<div class="prose">
            ${it.finished ? nothing : bar(it.progress.total, it.progress.done)} ${it.detail}
            ${note(it.problems.join("\n"))}
          </div>`,
      ],
      ["", (it) => (it.state === "running" ? button(cancel(it)) : nothing)],
    ],
  );
}

export default () => [
  heading(param("name") ? `Backups of ${param("name")}` : "Backups", backUp(param("name"))),
  shown(watch("/v1/targets", {}, 60), ({ targets }) =>
    targets.length
      ? targets.map(backups)
      : card("Targets", empty("There is no target yet. Add one under backups.targets in the cluster file.")),
  ),
  card("Jobs", shown(watch("/v1/jobs"), jobs)),
];
