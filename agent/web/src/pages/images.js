// The images from which VMs are created.
import { change } from "../api.js";
import { count, size } from "../format.js";
import { NAME, filterBox, filtered } from "../forms.js";
import { live } from "../state.js";
import { button, card, heading, html, loaded, names, table, when } from "../ui.js";

/** @type {Action} */
const add = {
  verb: "Add image",
  text: "The file can be raw, qcow2, VMDK, VHDX or ISO. Keep this tab open until the image is listed.",
  fields: [
    { ...NAME, hint: "debian-13" },
    { name: "file", label: "File", type: "file", required: true },
    { name: "raw", label: "Take it as a raw disk, even if it seems damaged (--raw)", type: "checkbox" },
  ],
  command: ({ name, file, raw }) => ["image", "add", name || "NAME", file || "FILE", ...(raw ? ["--raw"] : [])],
  changes: ({ name, raw }, file) => [{ ...change("put", "/v1/images/{name}", { name }, file), raw: !!raw }],
  // A browser hides a refusal that arrives during an upload.
  plan: () => "The name is free.",
};

/** @param {string} name @returns {Action} */
const remove = (name) => ({
  verb: "Delete",
  object: name,
  danger: true,
  text: "The image is removed for good. The VMs that were created from it keep their disks.",
  command: () => ["image", "delete", name],
  changes: () => [change("delete", "/v1/images/{name}", { name })],
});

/** @param {string} image */
const users = (image) =>
  [...live.vms.values()].filter(
    ({ spec }) => [spec.iso, spec.hardware?.second_iso].includes(image) || spec.disks?.some((it) => it.image === image),
  );

function list() {
  const images = filtered(live.images.values(), (it) => it.name);
  return card(
    count(images.length, "image"),
    table(
      "Images",
      images,
      [
        ["Name", (it) => it.name, (it) => it.name],
        ["Size", (it) => size(it.size), (it) => it.size],
        [
          "VMs",
          (it) =>
            names(
              users(it.name).map((vm) => vm.name),
              3,
            ),
        ],
        ["Added", (it) => [when(it.created), ` by ${it.creator}`], (it) => it.created],
        ["SHA-256", (it) => html`<code title=${it.sha256}>${it.sha256.slice(0, 12)}</code>`],
        ["", (it) => button(remove(it.name))],
      ],
      "Add a cloud image or an ISO file to create VMs from it.",
    ),
  );
}

export default () => [heading("Images", [filterBox("Filter"), button(add, true, "primary")]), loaded(list)];
