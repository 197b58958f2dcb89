// The page behind the link of `ci/demo`. `tests/cluster/demo.rs` runs this in the host's network, with the link on stdin.
import { copyFileSync, readFileSync } from "node:fs";
import { openConsole, printed } from "./guest.js";
import { button, row, run, see, settled, tab } from "./lab.js";

const { TRILITH_WEB_ADDRESS: ADDRESS, TRILITH_WEB_PICTURES: PICTURES } = process.env;
const link = readFileSync(0, "utf8").trim();
const page = await tab(link, { viewport: { width: 1280, height: 720 } });
page.context().setDefaultTimeout(300_000);

/** Takes a screenshot. With TRILITH_BLESS, it also replaces the picture of this name in the manual. */
async function picture(name) {
  const path = `${PICTURES}/demo-${name}.png`;
  await settled(page);
  await page.screenshot({ path });
  if (process.env.TRILITH_BLESS) copyFileSync(path, new URL(`../../../docs/${name}.png`, import.meta.url));
}

await run({
  async "the link signs in"() {
    await page.goto(link);
    await button(page, "Sign out").waitFor();
  },
  async "the VM runs, with its address"() {
    await page.getByRole("link", { name: "VMs", exact: true }).click();
    await see(row(page, "web1"), "running");
    await see(row(page, "web1"), ADDRESS);
  },
  async "its console has a shell"() {
    const serial = await openConsole(page, "web1", "serial");
    await serial.keyboard.type("echo $((6 * 7)) on $(uname)\n");
    await printed(serial, /42\son\sLinux/);
    await serial.close();
  },
  async "the overview shows its creation once"() {
    await page.getByRole("link", { name: "Overview", exact: true }).click();
    const changes = page.locator(".card", { hasText: "Last changes" });
    await changes.locator("tr", { hasText: "web1" }).filter({ hasText: "done" }).first().waitFor();
    // The opening of the console is in the history after the request that has created the VM.
    await see(changes, "101 Switching Protocols");
    await changes.getByText("202 Accepted").first().waitFor({ state: "detached", timeout: 1000 });
  },
  async "all is well"() {
    await page.locator(".verdict.good").waitFor();
    await picture("overview");
  },
  async "the page of the VM shows that it runs"() {
    await page.goto("/#/vms/web1");
    await see(page.locator("main > .heading .badge"), "running");
    await page.mouse.move(0, 0);
    await picture("vm");
  },
});
