// From a decoded record to its schema, its references and its differences, and a decoded dead letter.

const [TOPIC, SUBJECT] = ["schemas-orders", "schemas-orders-value"];
const HOSTILE = "<img src=x onerror=alert(1)>";
const SHARED = `shop/${HOSTILE}`.replaceAll("=", "");

async function deadLetters({ page, open, api, shot, cli, assert, until }) {
  const [group, dlq] = ["schemas-workers", "dlq.schemas"];
  cli("topic", "create", dlq, "--partitions", "1", "--config", "errors.deadletterqueue.group.enable=true");
  for (const setting of [`topic.name=${dlq}`, "copy.record.enable=true"]) {
    cli("config", "alter", "--group", group, "--set", `errors.deadletterqueue.${setting}`);
  }
  cli("consume", TOPIC, "--share-group", group, "--from-beginning", "--max-messages", "1", "--acknowledge", "reject");
  await until(async () => (await api("GET", `/groups/${group}/dead-letters`)).body.letters?.total > 0);
  await open(`/groups/${group}/dead-letters`);
  assert.match(await page.innerText("#letters"), /"id":9007199254740993/);
  await shot("dead-letters-decoded");
}

module.exports = async (tools) => {
  const { page, open, shot, cli, assert, until } = tools;
  const register = (subject, name, fields, ...options) =>
    cli.input(JSON.stringify({ type: "record", name, fields }), "schema", "register", subject, "-", "--format", "avro", ...options);
  const order = (...fields) => register(SUBJECT, "Order", fields, "--reference", `Customer=${SHARED}:1`);
  const follow = async (name, url) => {
    await page.getByRole("link", { name, exact: true }).click();
    await page.waitForURL(url);
    assert.equal(await page.locator("main img").count(), 0);
  };
  const customer = { name: "customer", type: "Customer" };
  register(SHARED, "Customer", [{ name: "name", type: "string" }]);
  order({ name: "id", type: "int" }, customer);
  order({ name: "id", type: "long", doc: HOSTILE }, customer);
  cli("topic", "create", TOPIC, "--partitions", "1");
  cli.input(`{"id":9007199254740993,"customer":{"name":"${HOSTILE}"}}\n`, "produce", TOPIC, "--encode");
  cli.input("\0\0\0\0\x7f\n", "produce", TOPIC);

  await open(`/topics/${TOPIC}/records?tail=true`);
  await page.getByText("has no schema 127").waitFor();
  await page.getByText(HOSTILE).waitFor();
  await open(`/topics/${TOPIC}/records`);
  await shot("records-decoded");
  await open(`/topics/${TOPIC}/records/0/0`);
  assert.match(await page.innerText("#value"), /"id": 9007199254740993/);
  await shot("record-decoded");

  await follow(`${SUBJECT}, version 2`, /versions\/2$/);
  assert.match(await page.innerText("main"), /BACKWARD/);
  await shot("schema");
  await follow(SHARED, /shop%2F/);
  assert.equal(await page.locator("#referrers tbody tr").count(), 2);
  await open("/schemas");
  assert.match(await page.locator("#subjects tr", { hasText: SUBJECT }).innerText(), /AVRO\s+2\s+\d+\s+live/);
  await shot("schemas");
  await follow(SUBJECT, /-value$/);
  // The link appears once the console's snapshot of the cluster has the topic.
  await until(() => page.reload().then(() => page.getByRole("link", { name: TOPIC, exact: true }).count()));
  await follow(TOPIC, `**/topics/${TOPIC}`);
  await follow(SUBJECT, /-value$/);
  await follow("Compare 1 and 2", /diff/);
  assert.match(await page.innerText("#lines del"), /"int"/);
  assert.equal(await page.locator("#lines ins").count(), 2);
  await shot("schema-diff");
  await deadLetters(tools);
};
