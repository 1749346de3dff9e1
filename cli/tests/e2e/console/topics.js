// Creates a topic, inspects it, alters, empties and deletes it. Then alters a broker.
module.exports = async ({ page, open, api, shot, cli, assert, until }) => {
  const topic = "console-topics";
  const press = (name) => page.getByRole("button", { name, exact: true }).click();
  const follow = (name) => page.locator("main").getByRole("link", { name, exact: true }).first().click();
  const shows = (text) => page.getByText(text).first().waitFor();
  const get = async (path) => (await api("GET", `/topics/${topic}${path}`)).body;

  await open("/topics");
  await follow("Create a topic");
  await page.fill("#field-name", topic);
  await page.fill("#field-partitions", "3");
  await page.fill("#field-replication_factor", "3");
  await page.fill("#field-retention_time", "1d");
  await page.fill("#field-configs", "segment.ms=1h\nflush.ms=60000");
  await shot("topic-create");
  await press("Create");
  await shows(`Created topic ${topic}.`);
  assert.match(cli("topic", "describe", topic), /PartitionCount: 3\tReplicationFactor: 3.*retention\.ms=86400000/);

  cli.input("a\nb\nc\n", "produce", topic);
  await until(async () => (await get("")).retained_offsets === 3);
  await open(`/topics?topics.filter=${topic}`);
  await shot("topics");
  await follow(topic);
  await page.locator("#partitions").waitFor();
  assert.equal(await page.locator("#partitions tbody tr").count(), 3);
  await page.locator("figure.chart svg").waitFor();
  await shot("topic");

  await follow("Producers");
  await page.locator("#producers").waitFor();
  assert.equal(await page.locator("#producers tbody tr").count(), 3);
  await shot("topic-producers");

  await follow("Settings");
  await page.locator("#overrides").waitFor();
  await shot("topic-settings");
  await page.locator("#overrides tr", { hasText: "86400000" }).getByRole("link", { name: "Change" }).click();
  assert.equal(await page.inputValue("#field-value"), "1d");
  await follow("Cancel");
  await follow("Alter");
  await page.fill("#field-retention_time", "1h");
  await page.fill("#field-delete_configs", "segment.ms\nflush.ms");
  await page.fill("#field-partitions", "4");
  await press("Alter");
  await shows("will be deleted for good");
  assert.match(cli("topic", "describe", topic), /PartitionCount: 3.*retention\.ms=86400000/);
  await shows("Records to delete");
  await shot("topic-alter");
  await press("Alter the topic");
  await shows(`Altered topic ${topic}.`);
  await until(async () => /PartitionCount: 4.*Configs: retention\.ms=3600000\n/.test(cli("topic", "describe", topic)));

  assert.equal((await api("POST", "/create-topic", { name: topic })).status, 409);
  assert.equal((await api("POST", "/create-topic", { name: "<script>" })).status, 400);
  assert.equal((await api("POST", `/topics/${topic}/alter`, { partitions: 2 })).status, 400);
  assert.equal((await api("POST", `/topics/${topic}/alter`, { configs: { nonsense: "1" } })).status, 400);
  assert.equal((await api("POST", `/topics/${topic}/delete`, {})).body.done, false);
  assert.equal((await api("POST", `/topics/${topic}/delete`, { confirm: true, topic_id: "other" })).status, 409);

  // The new partition needs a leader that serves.
  await until(async () => (await get("/empty")).deleted_records === 3);
  await open(`/topics/${topic}`);
  await follow("Empty");
  await shows("even if a group has not read them");
  await shot("topic-empty");
  await press("Empty the topic");
  await shows(`Emptied topic ${topic}.`);
  await until(async () => (await get("")).retained_offsets === 0);

  await follow("Delete");
  await shows("can bring it back");
  await shot("topic-delete");
  await press("Delete the topic");
  await shows(`Deleted topic ${topic}.`);
  await until(async () => (await api("GET", `/topics/${topic}`)).status === 404);

  await open("/nodes/1");
  await follow("Settings");
  await page.locator("#inherited").waitFor();
  await shot("node-settings");
  await open("/nodes/1/settings?inherited.filter=log.cleaner.backoff.ms");
  await page.locator("#inherited").getByRole("link", { name: "Change" }).click();
  await page.fill("#field-value", "20s");
  await shot("node-alter");
  await press("Preview");
  await press("Alter broker 1");
  // The broker may apply the change after the page has loaded.
  await page.locator("#inherited").waitFor();
  await until(async () => (await api("GET", "/nodes/1/settings?overrides.filter=backoff")).body.overrides.total === 1);
  await page.reload();
  await page.locator("#overrides tr", { hasText: "20000" }).getByRole("link", { name: "Reset" }).click();
  await press("Alter broker 1");
  await until(async () => (await api("GET", "/nodes/1/settings?overrides.filter=backoff")).body.overrides.total === 0);
};
