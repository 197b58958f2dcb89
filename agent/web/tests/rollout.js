// A rollout, until its first node runs the new release. The page comes from that node, and is not reloaded.
import { N4, inspect, row, run, see, shell, signIn } from "./lab.js";

const [NEXT, LONG] = ["2999.2.1-1", 600_000];
let page;

/** Runs a command that the page shows. */
const runShown = async (text) =>
  shell(`${(await page.locator("code", { hasText: text }).innerText()).replace("VERSION", NEXT)} --detach`);

await run({
  async "a rollout begins"() {
    page = await signIn(`${N4}/#/rollouts`);
    await runShown(/VERSION$/);
    await see(page, `Release ${NEXT}`);
    await see(page, "0 of 4 nodes");
  },
  async "the page loses its node, and shows it with the new release"() {
    await see(page, "connection to the cluster is lost", LONG);
    await runShown("--pause");
    await see(row(page, "n4"), NEXT, LONG);
    await see(row(page, "n4"), "done", LONG);
    await see(page, "1 of 4 nodes");
    await inspect(page, "rollout-paused");
  },
  async "the rollout is aborted"() {
    await runShown("--abort");
    await see(page, "aborted");
  },
});
