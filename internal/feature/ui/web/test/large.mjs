// The page of 1,000 nodes and 10,000 services, some with markup in every text. TestBrowser in
// internal/feature/ui/browser_test.go fakes that cluster.
import assert from "node:assert/strict";
import { test } from "node:test";
import { button, fitsTelephone, go, open, section, sees, tab } from "./browser.mjs";

const { SHOAL_PAGE, SHOAL_MARKUP } = process.env;
const page = await open(SHOAL_PAGE);

/** Checks that the markup is text in these sections, and that the page has an end. */
async function check(...sections) {
  for (const name of sections) await sees(section(page, name), SHOAL_MARKUP);
  assert.equal(await page.locator("main :is(img, script), a[href]:not([href^='#/'])").count(), 0);
  assert.ok((await page.locator("*").count()) < 3000);
  await fitsTelephone(page);
}

test("a lost rack is one problem, and search finds one service of 10,000", async () => {
  await sees(page, "50 nodes are down");
  await sees(page, "950 of 1,000");
  await check("What is wrong", "What runs where");
  const grid = section(page, "What runs where");
  await button(grid, "Next").click();
  await sees(grid, "21–40 of 10,000");
  await page.keyboard.press("/");
  await page.keyboard.type("service9876");
  await sees(grid, "service9876");
  assert.equal(await grid.locator("tbody tr").count(), 1);
  await grid.getByRole("searchbox").fill("");
});

test("a service", async () => {
  await go(page, "Services");
  await page.getByRole("searchbox").fill("<img");
  await check("Services");
  await go(page, "Overview", SHOAL_MARKUP);
  await check("Canary", "Update", "Replicas", "Logs");
  await tab(page, "Traffic");
  await sees(page, "950 connections"); // one on each node that is up
  await check("Routes", "Who connects");
  await tab(page, "Events");
  await check("events");
  await tab(page, "Specification");
  await check("Specification");
  await tab(page, "Load balancers");
  await sees(page, "Search to see 900 more nodes.");
  await check("Load balancers");
  await section(page, "Load balancers").getByRole("searchbox").fill("node949");
  await sees(section(page, "Load balancers"), /^node949$/);
  await button(page, "Restart…").click();
  await sees(page.locator("dialog"), SHOAL_MARKUP);
  await check();
  await button(page, "Cancel").click();
});

test("routes and floating addresses", async () => {
  await button(page, "Promote…").click();
  await sees(page.locator("dialog"), "shoal svc promote");
  await button(page, "Cancel").click();
  await go(page, "Routes");
  await sees(page, "no holder");
  await sees(page, "502 × 6");
  await check("Floating addresses", "Routes");
});

test("nodes", async () => {
  await go(page, "Nodes");
  await sees(page, "1–48 of 1,000");
  await check();
  await page.getByRole("searchbox").fill("<img");
  await check("nodes");
  await page.locator(".tiles a").click();
  await check("Tasks");
});

test("stacks, volumes, the map and the audit log", async () => {
  for (const name of ["Stacks", "Volumes", "Audit"]) {
    await go(page, name);
    await check(name);
  }
  await go(page, "Map");
  await page.locator(".map path").first().waitFor({ state: "attached" });
  await check();
});

test("networks, events, and addresses that lead nowhere", async () => {
  await go(page, "Networks");
  for (const field of ["From", "To"]) await page.getByLabel(field, { exact: true }).fill("<img src=x>");
  await button(page, "Trace").click();
  await sees(page.getByRole("alert"), "<img src=x>");
  await check("Who can reach", "Who connects", "Dropped");
  await go(page, "Events");
  await check("events");
  await page.evaluate(() => (location.hash = "#/services/%<img src=x>"));
  await sees(page, "There is no such service.");
});
