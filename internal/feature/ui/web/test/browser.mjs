// What the tests in Chromium share. Go tests start the clusters, and run these through package uitest.
import axe from "axe-core";
import assert from "node:assert/strict";
import { execFile, spawn } from "node:child_process";
import { createInterface } from "node:readline";
import { after, afterEach } from "node:test";
import { promisify } from "node:util";
import { chromium } from "playwright-core";

export const DESKTOP = { width: 1366, height: 768 };
export const TELEPHONE = { width: 375, height: 800 };

const onlyThePage = `MAP * ~NOTFOUND, EXCLUDE 127.0.0.1, EXCLUDE ${new URL(process.env.SHOAL_PAGE).hostname}`;
const browser = await chromium.launch({
  executablePath: process.env.SHOAL_CHROMIUM,
  args: ["--disable-gpu", "--disable-quic", "--no-proxy-server", `--host-resolver-rules=${onlyThePage}`],
});
after(() => browser.close());

const offences = [];
afterEach(() => assert.deepEqual(offences.splice(0), []));

/** Opens a new browser. Its errors, breaches of the content policy and outside requests fail the test. */
export async function open(url) {
  const context = await browser.newContext({ viewport: DESKTOP, ignoreHTTPSErrors: true });
  const page = await context.newPage();
  page.setDefaultTimeout(60_000);
  page.on("pageerror", (error) => offences.push(error.stack));
  page.on("dialog", (dialog) => {
    offences.push("a script opened a dialog");
    return dialog.dismiss();
  });
  page.on("request", (request) => {
    if (new URL(request.url()).origin !== new URL(url).origin) offences.push(`request to ${request.url()}`);
  });
  await page.exposeFunction("offend", (what) => offences.push(what));
  await page.addInitScript(() =>
    addEventListener("securitypolicyviolation", (event) => offend(`violates ${event.violatedDirective}`)),
  );
  await page.goto(url);
  return page;
}

export const sh = async (line) => (await promisify(execFile)("sh", ["-c", line])).stdout.trim();

const commands = [];
after(() => commands.forEach((command) => command.kill()));

/** Starts 'shoal ui', and opens its link in a new browser. */
export async function openUI(...flags) {
  const ui = spawn(`${process.env.SHOAL_BIN}/shoal`, [
    "ui",
    "--no-browser",
    "--addr",
    "127.0.0.1:0",
    ...flags,
  ]);
  commands.push(ui);
  for await (const line of createInterface(ui.stdout)) {
    const link = /http\S+/.exec(line)?.[0];
    if (link) return { page: await open(link), ui, link };
  }
  assert.fail("'shoal ui' printed no link");
}

export async function signIn(page, token) {
  await page.getByLabel("Token").fill(token);
  await page.keyboard.press("Enter");
}

export const section = (page, name) => page.locator(`section[aria-label*="${name}"]`);
export const button = (scope, name) => scope.getByRole("button", { name, exact: true });

/** Waits for a text in a page or a part of it, and says what is there instead if it doesn't come. */
export async function sees(scope, text) {
  try {
    await scope.getByText(text).first().waitFor();
  } catch {
    assert.fail(`no ${text} in:\n${await (scope.page?.() ?? scope).innerText("body")}`);
  }
}

/** Follows a link of the navigation, and then one on that page. */
export async function go(page, tab, link) {
  await page.locator("nav a", { hasText: tab }).click();
  await page.locator("nav a[aria-current=page]", { hasText: tab }).waitFor();
  if (!link) return;
  await page.locator("main").getByText(link, { exact: true }).first().click();
  await page.locator("h1", { hasText: link }).waitFor();
}

/** Opens a tab of a service's page, which must then fit the screen. */
export async function tab(page, name) {
  await page.getByRole("tab", { name }).click();
  await page.getByRole("tabpanel", { name }).waitFor();
  assert.ok(await page.evaluate(() => document.documentElement.scrollHeight <= innerHeight));
}

export async function fitsTelephone(page) {
  await page.setViewportSize(TELEPHONE);
  await page.waitForFunction(
    () =>
      document.documentElement.scrollWidth <= innerWidth &&
      [...document.querySelectorAll(".scroll")].every((box) => box.scrollWidth <= box.clientWidth),
  );
  await page.setViewportSize(DESKTOP);
}

/** Checks contrast, labels and access by keyboard: WCAG 2, level AA. */
export async function isAccessible(page) {
  if (!(await page.evaluate(() => "axe" in window))) await page.evaluate(axe.source);
  const { violations } = await page.evaluate(() =>
    axe.run({ runOnly: ["wcag2a", "wcag2aa"], preload: false, resultTypes: ["violations"] }),
  );
  assert.deepEqual(
    violations.map(({ help, nodes }) => `${help}: ${nodes[0].html}`),
    [],
  );
}

/** Saves a picture for the manual, if 'make ui-pictures' runs the test. */
export async function picture(page, name, fullPage = true) {
  const dir = process.env.SHOAL_PICTURES;
  if (dir) await page.screenshot({ path: `${dir}/ui-${name}.png`, fullPage });
}
