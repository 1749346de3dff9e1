// Checks pages against WCAG 2.2 AA: with axe-core, and with steps for what it has no rule for.

const assert = require("node:assert/strict");
const { readFileSync } = require("node:fs");

const AXE = readFileSync(require.resolve("axe-core/axe.min.js"), "utf8");
const TAGS = ["wcag2a", "wcag2aa", "wcag21a", "wcag21aa", "wcag22aa"];
/** Violations are collected, so that one run shows those of all pages. */
const audits = { pages: 0, ms: 0, violations: [] };

async function audit(page, name) {
  const started = Date.now();
  // The content security policy would block a script element.
  await page.evaluate(AXE);
  const found = await page.evaluate(async (runOnly) => {
    // Further rows are like the first, and would take most of the time.
    const context = { exclude: ["tbody tr:nth-child(n+5)"] };
    const { violations } = await window.axe.run(context, { runOnly, preload: false, resultTypes: ["violations"] });
    return violations.map(({ id, nodes }) => `${id} at ${nodes[0].html}: ${nodes[0].failureSummary}`);
  }, TAGS);
  audits.violations.push(...found.map((it) => `${name}: ${it}`));
  audits.pages += 1;
  audits.ms += Date.now() - started;
}

function luminance(rgb) {
  const linear = (it) => (it <= 0.04045 ? it / 12.92 : ((it + 0.055) / 1.055) ** 2.4);
  const [red, green, blue] = rgb.match(/\d+/g).map((it) => linear(it / 255));
  return 0.2126 * red + 0.7152 * green + 0.0722 * blue;
}

async function fieldsHaveVisibleBorders(page, url) {
  await page.goto(`${url}/create-topic`);
  for (const colorScheme of ["dark", "light"]) {
    await page.emulateMedia({ colorScheme });
    const colours = await page.locator("#field-name").evaluate((field) => {
      const style = getComputedStyle(field);
      return [style.borderTopColor, style.backgroundColor];
    });
    const levels = colours.map((it) => luminance(it) + 0.05);
    assert(Math.max(...levels) / Math.min(...levels) >= 3, `${colorScheme}: ${colours}`);
  }
}

/** The browser's zone is India's. */
async function timesFollowTheChosenZone(page, url) {
  const [time, local] = [page.locator("time[datetime]").first(), page.getByRole("button", { name: "Local time" })];
  await page.goto(`${url}/events`);
  await local.click();
  await page.reload();
  const [text, iso] = await time.evaluate((it) => [it.textContent, it.dateTime]);
  assert.match(text, /\.\d{3} \+05:30$/);
  assert.equal(Date.parse(text.replace(" ", "T").replace(" ", "")), Date.parse(iso));
  await local.click();
  assert.match(await time.innerText(), /\.\d{3} UTC$/);
}

async function refreshesCanBePaused(page, url) {
  await page.clock.install();
  await page.goto(`${url}/nodes`);
  const pause = page.getByRole("button", { name: "Pause", exact: true });
  await pause.click();
  await page.evaluate(() => {
    const real = window.fetch;
    window.fetches = 0;
    window.fetch = (...args) => {
      window.fetches += 1;
      return real(...args);
    };
  });
  await page.clock.runFor(20_000);
  assert.equal(await page.evaluate(() => window.fetches), 0);
  await pause.click();
  await Promise.all([page.waitForRequest(`${url}/nodes`), page.clock.runFor(5_000)]);
}

async function longValuesLeaveTheButtonsInSight(page, url) {
  await page.setViewportSize({ width: 1280, height: 800 });
  await page.goto(`${url}/nodes`);
  const node = await page.locator("#nodes tbody a").first().evaluate((it) => it.href);
  await page.goto(`${node}/settings`);
  const hidden = await page.locator("#inherited .scroll").evaluate((box) => {
    box.querySelector("td:nth-child(2) code").textContent = "x".repeat(200);
    return box.scrollWidth - box.clientWidth;
  });
  assert.equal(hidden, 0);
}

async function aPhoneShowsReasonsAndSorting(page, url) {
  await page.setViewportSize({ width: 390, height: 800 });
  await page.emulateMedia({ colorScheme: "dark" });
  await page.goto(`${url}/nodes`);
  await page.locator('td[data-label="May stop"] .reason').first().waitFor();
  const label = await page.locator("#nodes thead tr").evaluate((it) => getComputedStyle(it, "::before").content);
  assert.equal(label, '"Sort by"');
  await audit(page, "nodes, dark and on a phone");
}

/** Needs a topic with one replica. It replaces the page's clock, so it comes last. */
async function checkControls(page, url) {
  await fieldsHaveVisibleBorders(page, url);
  await timesFollowTheChosenZone(page, url);
  await longValuesLeaveTheButtonsInSight(page, url);
  await aPhoneShowsReasonsAndSorting(page, url);
  await refreshesCanBePaused(page, url);
}

module.exports = { audit, audits, checkControls };
