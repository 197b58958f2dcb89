// The alert about n1, which has lost its power. `trilith web` finds another node.
import assert from "node:assert/strict";
import { button, confirm, inspect, local, parses, run, see, trilith } from "./lab.js";

let page;
const alert = () => page.locator(".problem", { has: page.locator("b", { hasText: /^n1 / }) }).first();

await run({
  async "a lost node causes an alert"() {
    ({ page } = await local());
    await page.goto("/#/alerts");
    await alert().waitFor({ timeout: 300_000 });
  },
  async "the alert is acknowledged"() {
    assert.doesNotMatch(trilith("alert list --json"), /admin:alice/);
    await button(alert(), "Acknowledge").click();
    parses(await page.locator("dialog .command code").innerText());
    await confirm(page);
    await see(alert(), "Acknowledged by admin:alice");
    assert.match(trilith("alert list --json"), /admin:alice/);
    await inspect(page, "alerts-open");
  },
  async "the overview names the node"() {
    await page.goto("/#/");
    await see(page.locator("h1"), /problem.*n1/);
    await alert().waitFor();
    await inspect(page, "overview-alert");
  },
});
