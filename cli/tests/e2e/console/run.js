// Runs the steps of each page in headless Chromium, and fails on any error in the browser's log.
// Arguments: Chromium, the console's URL, the odradek binary, and the options of a login.

const assert = require("node:assert/strict");
const { execFileSync, spawn } = require("node:child_process");
const launch = require("./launch.js");
const { audit, audits, checkControls } = require("./accessibility.js");

const [browserName, url, binary, ...login] = process.argv.slice(2);
const { ODRADEK_SCREENSHOTS: pictures, ODRADEK_STEPS: only } = process.env;
// A drain needs a cluster without topics of three replicas, so the nodes come first.
const steps = only?.split(",") ?? ["nodes", "topics", "records", "groups", "clients", "schemas", "overview", "mirrors"];
const [wide, narrow] = [{ width: 1360, height: 860 }, { width: 390, height: 800 }];
// These have a form, tables, charts and records. The slow run, which has no logins, audits all pages.
const audited = ["form", "overview", "topic-create", "records", "schema-diff"];
const children = [];

const run = (input, args) =>
  execFileSync(binary, [...args, ...login], { input, encoding: "utf8", maxBuffer: 1 << 26 });
const cli = (...args) => run("", args);
cli.input = (text, ...args) => run(text, args);
const start = (program, args) => {
  children.push(spawn(program, args, { stdio: ["pipe", "ignore", "ignore"] }));
  return children.at(-1);
};
cli.spawn = (...args) => start(binary, [...args, ...login]);
cli.kcat = (...args) => {
  const sasl = ["security.protocol=SASL_PLAINTEXT", "sasl.mechanism=PLAIN", "sasl.username=admin", "sasl.password=admin"];
  const options = login.length ? sasl.flatMap((it) => ["-X", it]) : [];
  return start("kcat", ["-b", process.env.ODRADEK_BOOTSTRAP_SERVER, ...options, ...args]);
};

async function api(method, path, object) {
  const headers = { accept: "application/json", "content-type": "application/json" };
  if (login.length) headers.authorization = `Basic ${btoa("admin:admin")}`;
  const response = await fetch(url + path, { method, headers, body: JSON.stringify(object) });
  return { status: response.status, body: await response.json() };
}

async function until(condition) {
  const deadline = Date.now() + 60_000;
  while (!(await condition())) {
    assert(Date.now() < deadline, `not within a minute: ${condition}`);
    await new Promise((resume) => setTimeout(resume, 200));
  }
}

/** Checks that the page fits a phone and is accessible, and saves its pictures if they are wanted. */
async function shot(page, name) {
  for (const size of [narrow, wide]) {
    await page.setViewportSize(size);
    for (const colorScheme of pictures ? ["dark", "light"] : []) {
      await page.emulateMedia({ colorScheme });
      const path = `${pictures}/${login.length ? "login-" : ""}${name}-${size.width}-${colorScheme}.png`;
      await page.screenshot({ path, fullPage: true, caret: "initial" });
    }
    const width = await page.evaluate(() => document.documentElement.scrollWidth);
    assert(width <= size.width, `${name} is ${width} pixels wide in a window of ${size.width}`);
  }
  if (!login.length || audited.includes(name)) await audit(page, name);
}

async function logIn(page) {
  await page.goto(`${url}/topics`);
  await shot(page, "form");
  await page.getByLabel("User").fill("admin");
  await page.getByLabel("Password").fill("admin");
  await page.keyboard.press("Enter");
  await page.waitForURL(`${url}/topics`);
}

async function logOut(page) {
  await page.getByRole("button", { name: "Log out" }).click();
  await page.waitForURL(`${url}/login`);
  await page.goto(`${url}/nodes`);
  assert.equal(page.url(), `${url}/login?next=%2Fnodes`);
}

async function main() {
  const browser = await launch(browserName);
  try {
    const page = await browser.newPage({ viewport: wide, timezoneId: "Asia/Kolkata" });
    const log = [];
    page.setDefaultTimeout(60_000);
    page.on("console", (it) => it.type() === "error" && log.push(`${it.location().url}: ${it.text()}`));
    page.on("pageerror", (error) => log.push(error.message));
    page.on("dialog", (dialog) => log.push(`a script of a user ran: ${dialog.message()}`));
    page.on("request", (it) => it.url().startsWith(url) || log.push(`loaded ${it.url()}`));
    const open = async (path) => assert.equal((await page.goto(url + path)).status(), 200, path);
    if (login.length) await logIn(page);
    for (const name of steps) {
      const tools = { page, open, api, cli, assert, until, shot: (name) => shot(page, name) };
      await require(`./${name}.js`)(tools).catch(async (error) => {
        console.error(`${name} failed at ${page.url()}:\n${await page.innerText("body")}`);
        throw error;
      });
      assert.deepEqual(log, [], `the browser's log after ${name}`);
      console.log(`passed: ${name}`);
    }
    if (steps.includes("overview")) await checkControls(page, url);
    console.log(`axe-core took ${audits.ms} ms for ${audits.pages} pages`);
    assert.deepEqual([...audits.violations, ...log], []);
    if (login.length) await logOut(page);
  } finally {
    for (const child of children) child.kill("SIGKILL");
    await browser.close();
  }
}

main();
