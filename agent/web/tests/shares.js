// The page of shares. The cluster has the iSCSI share `lun` and the NFS share `files`.
import assert from "node:assert/strict";
import { FLOATING, act, button, inspect, json, prepare, row, run, see, signIn } from "./lab.js";

let page;

await run({
  async "the page shows the shares and a secret"() {
    page = await signIn(FLOATING, "admin");
    await page.goto("/#/shares");
    await see(row(page, "10.30.0.61"), "serving");
    await inspect(page, "shares");
    const { dialog } = await prepare(page, "Show secret of lun");
    await button(dialog, "Show secret").click();
    await see(dialog, json("share secret lun").secret);
    await button(dialog, "Close").click();
  },
  async "the first share gets other clients and grows"() {
    await act(page, "Set clients of files", { clients: "10.30.0.7\n10.30.0.8" });
    await see(row(page, "/files"), "10.30.0.7, 10.30.0.8");
    await act(page, "Resize files", { size: "2GiB" });
    assert.equal(json("share show files").size, 2 ** 31);
  },
  async "a new share is planned"() {
    const values = { name: "third", kind: "nfs", address: "10.30.0.63/24", memory: "512MiB", clients: "10.30.0.7" };
    await see((await prepare(page, "Create share", values)).dialog, /will run on n\d/);
    assert.equal(json("share list").length, 2);
  },
});
