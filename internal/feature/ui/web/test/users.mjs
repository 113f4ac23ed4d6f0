// The page of a real cluster, for each role. This runs on node1, for TestPageForUsers in
// integration/ui_test.go, which has added a context for each user. Each test continues the one before it.
import assert from "node:assert/strict";
import { test } from "node:test";
import {
  button,
  fitsTelephone,
  go,
  isAccessible,
  open,
  openUI,
  section,
  sees,
  sh,
  signIn,
  tab,
} from "./browser.mjs";

const changes = (page) => page.getByRole("button", { name: "…" }).count();

async function signedIn(user) {
  const page = await open(process.env.SHOAL_PAGE);
  await signIn(page, await sh(`shoal --context ${user} token ui --personal`));
  await sees(page.locator("header"), user);
  return page;
}

/** Opens a service, and checks whether its changes and logs are offered. */
async function offers(page, service, want) {
  await go(page, "Stacks", service);
  if (want) await sees(section(page, "Logs"), "started");
  await tab(page, "Specification");
  await sees(section(page, "Specification"), "PASSWORD");
  assert.equal((await changes(page)) > 0, want);
  assert.equal(await page.getByRole("tab", { name: "Logs" }).count(), Number(want));
  assert.doesNotMatch(await page.innerText("body"), /hunter2/);
}

const team = await signedIn("team");

test("the role deploy changes only its own stack", async () => {
  await offers(team, "blog_web", false);
  await offers(team, "shop_web", true);
  await sees(section(team, "Replicas"), /\d [KM]i?B/);
  await button(team, "Scale…").click();
  const dialog = team.locator("dialog");
  await dialog.getByLabel("Replicas").fill("2");
  await button(dialog, "Show what will happen").click();
  await button(dialog, "Scale").click();
  await sees(team, "2 of 2 running");
  await go(team, "Nodes", "node2");
  assert.equal(await changes(team), 0);
});

test("volumes, the map and the audit log show the cluster, also on a telephone", async () => {
  await sh("shoal exec shop_web.1 busybox wget -q -O /dev/null http://shop_web/");
  for (const [tab, text] of [
    ["Stacks", "shop_data"],
    ["Volumes", "node2"],
    ["Map", "shop_web"],
    ["Audit", "replicas=2"],
  ]) {
    await go(team, tab);
    await team.locator("main", { hasText: text }).waitFor();
    await isAccessible(team);
    await fitsTelephone(team);
  }
  assert.doesNotMatch(await team.innerText("main"), /blog/);
  assert.equal(
    await sh("shoal audit --filter action='service update' --format '{{.User}} {{.VIA}}'"),
    "team page",
  );
});

test("'shoal ui' in a context has the rights of its user", async () => {
  const { page, ui } = await openUI("--context", "vera");
  await sees(page.locator("header"), "vera (view)");
  await offers(page, "shop_web", false);
  await page.context().close();
  ui.kill();
});

test("the page follows a changed role, and signs out a removed user", async () => {
  await sh("shoal user update --role admin team");
  await sees(team.locator("header"), "team (admin)");
  await offers(team, "blog_web", true);
  await go(team, "Nodes", "node2");
  await sees(team, "Drain…");
  await sh("shoal user rm team");
  await team.getByLabel("Token").waitFor();
});
