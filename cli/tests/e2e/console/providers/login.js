// Logs alice in to the console through her provider, in headless Chromium and behind a proxy, and follows her until she
// has left the group ops and logged out.
// Arguments: Chromium, the console's public URL, its own address, the provider's origin, the tokens' lifetime in seconds,
// and a shell command that removes her from the group.

const assert = require("node:assert/strict");
const { exec } = require("node:child_process");
const { once } = require("node:events");
const http = require("node:http");
const { setTimeout: sleep } = require("node:timers/promises");
const { promisify } = require("node:util");
const launch = require("../launch.js");

const [browserName, url, address, provider, lifetime, leave] = process.argv.slice(2);
const outliveToken = () => sleep(1000 * Number(lifetime) + 100);

/** Does what the manual tells nginx to do. */
async function startProxy() {
  const { port, pathname } = new URL(url);
  const proxy = http.createServer((request, response) => {
    if (!`${request.url}/`.startsWith(`${pathname}/`)) return response.writeHead(404).end();
    const headers = { ...request.headers, "x-forwarded-for": request.socket.remoteAddress, "x-forwarded-proto": "http" };
    const passed = http.request(`http://${address}${request.url}`, { method: request.method, headers, agent: false });
    passed.on("response", (it) => it.pipe(response.writeHead(it.statusCode, it.rawHeaders)));
    passed.on("error", () => response.destroy());
    request.pipe(passed);
  });
  await once(proxy.listen(port, "127.0.0.1"), "listening");
  return proxy;
}

/** Sends a request with the page's session, and returns its status. */
const statusOf = (page, path, object) =>
  page.evaluate(
    async ([target, body]) => {
      const headers = { accept: "application/json", "content-type": "application/json" };
      return (await fetch(target, { method: body ? "POST" : "GET", headers, body })).status;
    },
    [url + path, JSON.stringify(object)],
  );
const create = (page, name) => statusOf(page, "/create-topic", { name, partitions: 1 });

/** The groups that the console shows for alice. */
async function groups(page) {
  await page.locator(".account").getByRole("link", { name: "alice", exact: true }).click();
  await page.waitForURL(`${url}/account`);
  return page.locator("#token_groups tbody tr > :first-child").allInnerTexts();
}

async function logIn(page) {
  await page.goto(`${url}/create-topic`);
  await page.getByRole("link", { name: "Log in with single sign-on" }).click();
  await page.waitForURL(`${provider}/**`);
  await page.fill("#username", "alice");
  await page.fill("#password", "a password");
  await page.keyboard.press("Enter");
  await page.waitForURL(`${url}/create-topic`);
  for (const cookie of await page.context().cookies(`${url}/`)) {
    assert(cookie.httpOnly && cookie.path.startsWith(new URL(url).pathname) && cookie.value.length < 200, cookie.name);
  }
}

async function useTheGroupsRight(page) {
  await page.fill("#field-name", "orders-1");
  await page.getByRole("button", { name: "Create", exact: true }).click();
  await page.getByText("Created topic orders-1.").waitFor();
  // A busy node may miss the console's few seconds for a response, which decides nothing.
  let status = 503;
  for (let attempt = 0; status === 503 && attempt < 5; attempt++) status = await create(page, "payments");
  assert.equal(status, 403);
  assert((await groups(page)).includes("ops"));
}

async function refresh(page) {
  // This page does not reload itself, so the requests below all find a token that has ended.
  await page.goto(`${url}/create-topic`);
  await outliveToken();
  const reads = [1, 2, 3].map(() => statusOf(page, "/topics/orders-1"));
  assert.deepEqual(await Promise.all([create(page, "orders-2"), ...reads]), [200, 200, 200, 200]);
}

async function leaveTheGroup(page) {
  await promisify(exec)(leave, { shell: "bash" });
  await outliveToken();
  assert.equal(await create(page, "orders-3"), 403);
  assert.equal((await page.goto(`${url}/topics`)).status(), 200);
  assert.doesNotMatch(await page.innerText("main"), /orders-/);
  const left = await groups(page);
  assert(left.length > 0 && !left.includes("ops"), `${left}`);
}

async function logOut(page) {
  const cookies = await page.context().cookies(`${url}/`);
  await page.getByRole("button", { name: "Log out" }).click();
  await page.waitForURL(`${provider}/**`);
  await page.getByRole("button", { name: "Logout" }).click();
  await page.getByText("You are logged out").first().waitFor();
  // The console must have ended the session, and not only removed its cookie.
  await page.context().addCookies(cookies);
  await page.goto(`${url}/topics`);
  assert.equal(page.url(), `${url}/login?next=%2Ftopics`);
  // The provider has ended its session too, so it asks for the password again.
  await page.getByRole("link", { name: "Log in with single sign-on" }).click();
  await page.locator("#username").waitFor();
}

async function main() {
  const proxy = await startProxy();
  const browser = await launch(browserName);
  try {
    const page = await browser.newPage();
    const log = [];
    page.setDefaultTimeout(60_000);
    page.on("pageerror", (error) => log.push(error.message));
    page.on("console", (it) => it.text().includes("Content Security Policy") && log.push(it.text()));
    page.on("request", (it) => [url, provider].some((own) => it.url().startsWith(own)) || log.push(`loaded ${it.url()}`));
    for (const step of [logIn, useTheGroupsRight, refresh, leaveTheGroup, logOut]) {
      await step(page).catch(async (error) => {
        console.error(`${step.name} failed at ${page.url()}:\n${await page.innerText("body")}`);
        throw error;
      });
      assert.deepEqual(log, [], `the browser's log after ${step.name}`);
      console.log(`passed: ${step.name}`);
    }
  } finally {
    await browser.close();
    proxy.close();
  }
}

main();
