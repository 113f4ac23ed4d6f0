// The page of a real cluster: three managers and two workers. This runs on node1, for TestPage
// in integration/ui_test.go. Each test continues where the one before it ended.
import assert from "node:assert/strict";
import { test } from "node:test";
import {
  button,
  DESKTOP,
  fitsTelephone,
  go,
  isAccessible,
  open,
  openUI,
  picture,
  section,
  sees,
  sh,
  signIn,
  tab,
  TELEPHONE,
} from "./browser.mjs";

const { SHOAL_BIN, SHOAL_LAB, SHOAL_PAGE } = process.env;

const lab = (line) => sh(`shoal lab --name ${SHOAL_LAB} ${line}`);
const create = (name, rest) =>
  sh(
    `shoal svc create -q --name ${name} --network app --env PATH=${SHOAL_BIN}:/usr/bin:/bin --update-monitor 1s --update-parallelism 0 ${rest}`,
  );

const { page, ui, link } = await openUI();
const dialog = page.locator("dialog");

/** Asks for a change, and confirms it once the plan has a text. */
async function change(action, plan, fields) {
  await button(page, `${action}…`).click();
  for (const [name, value] of Object.entries(fields ?? {})) await dialog.getByLabel(name).fill(value);
  if (fields) await button(dialog, "Show what will happen").click();
  await sees(dialog, plan);
  await button(dialog, action).click();
  await dialog.waitFor({ state: "detached" });
}

async function tabTo(text) {
  for (let presses = 0; presses < 40; presses++) {
    await page.keyboard.press("Tab");
    if ((await page.evaluate(() => document.activeElement.textContent)) === text) return;
  }
  assert.fail(`Tab doesn't lead to ${text}`);
}

test("new services appear without a reload", async () => {
  await sees(page, "No services.");
  await sh("shoal net create app");
  await Promise.all([
    create("web", "--replicas 4 -- sh -c 'echo serving; exec whoami'"),
    create("shop", "--replicas 2 -- sh -c 'exec whoami'"),
    create("db", "--allow-from shop -- whoami"),
    create("gateway", "--mode global -- sh -c 'echo waiting; exec sleep infinity'"),
  ]);
  await sees(page, "12 of 12");
  await sees(page, "5 of 5");
  await page.setViewportSize({ ...DESKTOP, height: 385 });
  await picture(page, "healthy");
  await page.setViewportSize(DESKTOP);
});

test("the link works once, and a read-only token offers no changes", async () => {
  const other = await open(link);
  await sees(other, "this link was used before");
  await other.context().close();

  const reader = await open(SHOAL_PAGE); // the agent's, with TLS
  await signIn(reader, "SHOAL-UI-FULL-wrong");
  await sees(reader, "this token is wrong");
  await signIn(reader, await sh("shoal token ui --read-only"));
  await go(reader, "Overview", "web");
  await reader.reload();
  await sees(reader, /virtual IP 10\./);
  assert.equal(await reader.getByRole("button", { name: "…" }).count(), 0);
  const [{ httpOnly, secure, sameSite }] = await reader.context().cookies();
  assert.deepEqual([httpOnly, secure, sameSite], [true, true, "Strict"]);
  await button(reader, "Sign out").click();
  await sees(reader, "prints the token");
  await reader.context().close();
});

test("a service shows earlier requests, load balancers, logs and events", async () => {
  await sh(
    "shoal exec shop.1 load -n 240 http://web/; shoal exec shop.1 load -n 7 http://web:81/; shoal exec web.1 load -n 3 http://db/; true",
  );
  await go(page, "Services", "web");
  await sees(section(page, "Replicas"), /\d [kKM]i?B/);
  for (const slot of [1, 2, 3, 4]) await sees(section(page, "Logs"), `web.${slot} serving`);
  await page.getByRole("searchbox").fill("absent");
  await sees(section(page, "Logs"), "No line has that text.");
  await page.getByRole("searchbox").fill("SERV");
  await sees(section(page, "Logs"), "web.4 serving");
  await tab(page, "Load balancers");
  await sees(section(page, "Load balancers"), "node1, node2, node3, node4, node5");
  await sees(section(page, "Load balancers"), /web\.1 .* web\.4 /);
  await page.keyboard.press("ArrowRight");
  await sees(section(page, "events"), "running");
  await tab(page, "Traffic");
  await sees(page, "240 connections");
  await sees(page, "7 errors");
  await sees(section(page, "Who connects"), "shop");
  await picture(page, "service");
  await isAccessible(page);
  await fitsTelephone(page);
});

test("a worker looks healthy, and global replicas have their nodes' names", async () => {
  await go(page, "Overview", "gateway");
  await sees(section(page, "Replicas"), "gateway@node2");
  await sees(section(page, "Logs"), "gateway@node2 waiting");
  await tab(page, "Load balancers");
  await sees(section(page, "Load balancers"), "no replica listens for connections");
  assert.equal(await section(page, "Load balancers").locator(".error").count(), 0);
});

test("log lines are in the order of their times, however they arrive", async () => {
  const event = (at, text) => `data: ${JSON.stringify([{ at, text }])}\n\n`;
  const body = event(3000, "third") + event(1000, "first") + event(2000, "second");
  await page.route("**/logs", (route) => route.fulfill({ contentType: "text/event-stream", body }));
  await go(page, "Overview", "db");
  await sees(section(page, "Logs"), /first.*second.*third/s);
  await page.unroute("**/logs");
});

test("networks show a path, and drops with their reason", async () => {
  await go(page, "Networks");
  await sees(page, "rules limit db");
  await sees(section(page, "Dropped"), "No rule allows the connection.");
  for (const [from, outcome] of [
    ["shop", "fine"],
    ["web", "error"],
  ]) {
    await page.getByLabel("From", { exact: true }).fill(from);
    await page.getByLabel("To", { exact: true }).fill("db:80");
    await button(page, "Trace").click();
    const verdict = await page.locator(`[role=status].${outcome}`).innerText();
    const told = JSON.parse(await sh(`shoal trace -o json ${from} db:80; true`)).verdict;
    assert.equal(/^(.*) \[(seen|partly seen|computed only).*\]$/.exec(verdict)?.[1], told);
  }
  await picture(page, "networks");
  await fitsTelephone(page);
});

test("the keyboard alone finds and scales a service", async () => {
  const { keyboard } = page;
  await go(page, "Services");
  await tabTo("shop");
  await keyboard.press("Enter");
  await sees(page, "Scale…");
  await tabTo("Scale…");
  const plan = async (replicas) => {
    await keyboard.press("Enter");
    await dialog.waitFor();
    await keyboard.press("Control+A");
    await keyboard.type(`${replicas}\n`);
    await sees(dialog, `Scale shop from 2 to ${replicas}`);
  };
  await plan(0);
  await sees(dialog, "all connections to this service are refused");
  await button(dialog, "Scale").hover();
  await page.mouse.down({ clickCount: 2 }); // the second half of a double click, which must not scale
  await page.mouse.up({ clickCount: 2 });
  await keyboard.press("Escape");
  await dialog.waitFor({ state: "detached" });
  await plan(3);
  await tabTo("Scale");
  await keyboard.press("Enter");
  await sees(page, "3 of 3 running");
});

test("restart, drain, activate and update show their plans first", async () => {
  await change("Restart", "3 replicas are replaced, all at once.");
  await sees(section(page, "Update"), "update completed");
  await go(page, "Nodes", "node5");
  await change("Drain", "Global services stop there last: gateway.");
  await sees(page, "No tasks.");
  await change("Activate", "New tasks can start there.");
  await sees(section(page, "Tasks"), "gateway");
  await go(page, "Overview", "shop");
  await change("Update", "→ sh -c 'exit 2'", { Arguments: "-c 'exit 2'" });
  await sees(section(page, "Update"), "update paused");
});

test("each fault is named once, on the first screen", async () => {
  await go(page, "Overview");
  await Promise.all([
    create("mailer", "-d --restart-delay 500ms -- sh -c 'echo no SMTP_HOST; exit 3'"),
    create("search", "-d --constraint node.labels.disk==ssd -- whoami"),
    create("api", "-d --health-cmd false --health-interval 300ms --health-retries 1 -- whoami"),
    lab(
      "exec node4 -- nft 'add table inet fw; add chain inet fw in { type filter hook input priority 0; }; add rule inet fw in udp dport 4789 drop'",
    ),
  ]);
  await lab("kill node3");
  const faults = [
    "Manager node3 is down",
    "A firewall on node4 blocks the overlay network",
    "Service api fails its health check",
    "Service mailer keeps crashing",
    "Service search has no node to run on",
    "The update of shop failed",
  ];
  for (const fault of faults) await sees(page, fault);
  await sees(page, "services have a problem");
  await sees(page.locator(".problem", { hasText: "mailer" }), "Last output: no SMTP_HOST");
  // The machine that runs the test may cause warnings of its own.
  await page.waitForFunction(
    (want) => document.querySelectorAll(".problem.error").length === want,
    faults.length,
  );
  await page
    .locator(".problem.warn", { hasText: /node3 \(|VXLAN|4789/ })
    .first()
    .waitFor({ state: "detached" });
  const last = await page.locator(".problem.error").last().boundingBox();
  assert.ok(last.y + last.height < DESKTOP.height);
  await picture(page, "overview");
  await isAccessible(page);
});

test("a crash loop's page doesn't send its reader elsewhere for the logs", async () => {
  await go(page, "Overview", "mailer");
  await sees(page, "find the cause in the logs below");
  await sees(section(page, "Logs"), "no SMTP_HOST");
  await sees(section(page, "Replicas"), /Restart \d+ (begins in \d+ s|is due)/);
  await tab(page, "Logs");
  await fitsTelephone(page);
  await go(page, "Overview");
});

test("dark and light, on a telephone", async () => {
  const background = () => page.evaluate(() => getComputedStyle(document.body).backgroundColor);
  const light = await background();
  await fitsTelephone(page);
  await page.setViewportSize(TELEPHONE);
  await page.emulateMedia({ colorScheme: "dark" });
  assert.notEqual(await background(), light);
  await isAccessible(page);
  await picture(page, "telephone", false);
  await page.getByLabel("Colours").selectOption("light");
  assert.equal(await background(), light);
  await page.setViewportSize(DESKTOP);
});

test("what the page proposes mends the faults", async () => {
  const firewall = page.locator(".problem", { hasText: /firewall|VXLAN/ }).first();
  await lab(`exec node4 -- sh -c '${await firewall.locator("code").innerText()}'`);
  await go(page, "Overview", "shop");
  await button(page, "Roll back…").click();
  await sees(dialog, "sh -c 'exit 2' → sh -c 'exec whoami'");
  await picture(page, "plan", false);
  await button(dialog, "Roll back").click();
  await page.locator(".problem").waitFor({ state: "detached" });
  await go(page, "Overview");
  await firewall.waitFor({ state: "detached" });
});

test("the page says when it is out of date", async () => {
  await lab("kill node2");
  await sees(page, "Nodes and services are out of date.");
  await sees(page, "Too many managers are down");
  ui.kill();
  await sees(page, "keeps trying");
});
