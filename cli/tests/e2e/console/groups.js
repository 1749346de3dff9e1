// Groups and queues: lag, members, an offset reset, deletion, stuck records and dead letters.

const HOSTILE = `<img src=x onerror=alert(1)> "a/b?c" =1+1`;
const pathOf = (group) => `/groups/${encodeURIComponent(group)}`;
const lines = (count) => Array.from({ length: count }, (_, nth) => `record ${nth}\n`).join("");

async function resetAndDelete({ page, open, api, shot, cli, assert, until }) {
  const path = pathOf(HOSTILE);
  const offset = async () => (await api("GET", path)).body.partitions.rows[0].offset;
  cli("topic", "create", "groups-orders", "--partitions", "1");
  cli.input(lines(10), "produce", "groups-orders");
  cli("group", "reset", HOSTILE, "--topic", "groups-orders", "--to-offset", "4", "--execute");
  await until(async () => {
    const { rows } = (await api("GET", "/groups")).body.groups;
    return rows.some((it) => it.name === HOSTILE && it.lag_records === 6 && it.lag_ms !== null);
  });

  await open("/groups");
  await shot("groups");
  await page.getByRole("link", { name: HOSTILE }).click();
  await page.locator('#partitions a[href$="/records?partition=0&offset=4"]').waitFor();
  assert.equal(await page.locator("img[src=x]").count(), 0);

  // The end of the partition moves after the preview, and the previewed offset is committed.
  await page.getByRole("link", { name: "Reset offsets" }).click();
  await page.getByLabel("Reset to").selectOption("latest");
  await page.getByRole("button", { name: "Preview" }).click();
  await page.locator("#offsets").getByText("+6").waitFor();
  await shot("group-reset");
  assert.equal(await offset(), 4);
  cli.input(lines(2), "produce", "groups-orders");
  await page.getByRole("button", { name: "Reset offsets" }).click();
  await page.locator("#partitions").waitFor();
  assert.equal(await offset(), 10);

  const shift = { to: "shift", value: -3 };
  const { plan } = (await api("POST", `${path}/reset`, shift)).body;
  const confirm = () => api("POST", `${path}/reset`, { ...shift, plan, confirm: true });
  assert.deepEqual([(await confirm()).status, (await confirm()).status, await offset()], [200, 409, 7]);
  assert.equal((await api("POST", `${path}/reset`, { to: "time", value: "soon" })).status, 400);

  await page.getByRole("link", { name: "Delete", exact: true }).click();
  await page.getByRole("button", { name: "Delete group" }).click();
  await page.getByText("Deleted group").waitFor();
  assert.equal((await api("GET", path)).status, 404);
}

async function activeGroup({ page, open, api, shot, cli, assert, until }) {
  const path = pathOf("groups-active");
  cli.spawn("consume", "groups-orders", "--group", "groups-active", "--from-beginning");
  await until(async () => (await api("GET", path)).body.members?.rows[0]?.assignment.length === 1);
  await open(path);
  await page.locator("#members").getByRole("link", { name: "groups-orders" }).waitFor();
  await shot("group");
  for (const [change, own] of [["reset", { to: "earliest" }], ["delete", {}]]) {
    const { status, body } = await api("POST", `${path}/${change}`, { ...own, confirm: true });
    assert.equal(status, 409);
    assert.match(body.error, /stop its consumers/);
  }
  assert.equal((await api("GET", `${path}/stuck`)).status, 400);
}

async function queue({ page, open, api, shot, cli, assert, until }) {
  const [group, topic, dlq] = ["groups-workers", "groups-jobs", "dlq.groups-workers"];
  const path = pathOf(group);
  cli("topic", "create", topic, "--partitions", "1");
  cli("topic", "create", dlq, "--partitions", "1", "--config", "errors.deadletterqueue.group.enable=true");
  cli("config", "alter", "--group", group, "--set", `errors.deadletterqueue.topic.name=${dlq}`);
  cli.input(`${HOSTILE}\n`, "produce", topic);
  const once = ["--from-beginning", "--max-messages", "1", "--acknowledge", "release"];
  cli("consume", topic, "--share-group", group, ...once);
  await until(async () => (await api("GET", `${path}/stuck`)).body.records?.total === 1);
  assert.equal((await api("GET", path)).body.lag_records, 1);
  assert.equal((await api("POST", `${path}/release`, { all: true, reject: true })).status, 400);

  await open(path);
  await page.getByRole("link", { name: "Stuck records" }).click();
  await page.locator(`#records a[href="/topics/${topic}/records/0/0"]`).waitFor();
  await shot("queue-stuck");
  await page.getByRole("link", { name: "Reject" }).click();
  await page.getByRole("button", { name: "Reject records" }).click();
  await page.getByText("1 record rejected").waitFor();

  const letters = async () => (await api("GET", `${path}/dead-letters`)).body.letters.rows;
  await until(async () => (await letters()).length > 0);
  const [letter] = await letters();
  assert.deepEqual([letter.origin_topic, letter.origin_offset, letter.is_replayed], [topic, 0, false]);
  await page.getByRole("link", { name: "Dead letters" }).click();
  await page.locator("#letters").waitFor();
  await shot("queue-dead-letters");
  await page.getByRole("link", { name: "Replay", exact: true }).click();
  await page.getByRole("button", { name: "Preview" }).click();
  await page.getByRole("button", { name: "Replay", exact: true }).click();
  await page.getByText(`Replayed 1 record from ${dlq}. Nothing is left.`).waitFor();
  assert.equal((await letters())[0].is_replayed, true);
  assert.equal(cli("consume", topic, "--from-beginning", "--exit-at-end"), `${HOSTILE}\n`.repeat(2));
  assert.equal((await api("POST", `${path}/replay`, { confirm: true })).body.records, 0);
  assert.equal((await api("POST", `${path}/replay`, { max_records: 10001 })).status, 400);

  await until(async () => (await api("GET", path)).body.state === "Empty");
  await open(`${path}/delete-offsets?topic=${topic}`);
  await page.getByRole("button", { name: "Preview" }).click();
  await page.locator("#offsets").waitFor();
  await shot("group-delete-offsets");
  await page.getByRole("button", { name: "Delete offsets" }).click();
  await page.getByText(`Deleted 1 offset of group ${group}`).waitFor();
  assert.equal((await api("POST", `${path}/delete-offsets`, { topic })).status, 404);
}

module.exports = async (tools) => {
  await resetAndDelete(tools);
  await activeGroup(tools);
  await queue(tools);
};
