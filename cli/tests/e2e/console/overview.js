module.exports = async ({ page, open, api, shot, cli, assert, until }) => {
  cli("topic", "create", "overview", "--partitions", "1", "--replication-factor", "1");
  cli.input("the newest record\n", "produce", "overview");
  await until(async () => {
    const { charts, status } = (await api("GET", "/")).body;
    return charts.traffic?.bytes_in_per_s.length > 0 && status.partitions.single_copy > 0;
  });
  await open("/");
  const { status } = (await api("GET", "/")).body;
  assert.deepEqual([status.verdict, status.nodes.length], ["at risk", 3]);
  assert.match(await page.innerText("#verdict"), /The cluster is at risk\s+.*single copy/);
  assert.match(await page.innerText("#problems"), /odradek topic alter overview --replication-factor 3/);
  assert.ok(await page.locator('#problems a[href^="/topics/"]').count());
  assert.ok(await page.locator("#problems button.copy").count());
  assert.equal(await page.locator("figure.chart").count(), 3);
  await shot("overview");

  // The page follows the cluster by itself, and keeps the focus.
  await page.keyboard.press("Tab");
  cli("topic", "create", "seen-live", "--partitions", "1", "--replication-factor", "3");
  await page.locator("#events").getByText("seen-live").first().waitFor();
  assert.equal(await page.locator(":focus").innerText(), "Skip to the content");

  await page.getByRole("link", { name: "Events", exact: true }).click();
  await page.getByLabel("Topic", { exact: true }).fill("seen-live");
  await page.getByRole("button", { name: "Show" }).click();
  await page.waitForURL(/topic=seen-live/);
  assert.doesNotMatch(await page.innerText("#events"), /overview/);
  await open("/events");
  await shot("events");

  await page.getByRole("button", { name: "Switch light and dark" }).click();
  await open("/");
  assert.equal(await page.getAttribute("html", "data-theme"), "dark");
  await page.evaluate(() => localStorage.clear());

  // Two plain links lead from the first page to a topic's newest records.
  await page.getByRole("link", { name: "Topics", exact: true }).click();
  await page.locator('a[href="/topics/overview/records"]').click();
  await page.getByText("the newest record").waitFor();
};
