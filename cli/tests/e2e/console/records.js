// Reads, searches, downloads and sends records, some of them hostile.
const { readFileSync } = require("node:fs");

module.exports = async ({ page, open, api, shot, cli, assert, until }) => {
  const [topic, copy] = ["console-records", "console-records-copy"];
  const path = `/topics/${topic}/records`;
  const press = (name) => page.getByRole("button", { name, exact: true }).click();
  const link = (name) => page.locator("main").getByRole("link", { name, exact: true }).first();
  const shows = (text) => page.getByText(text).first().waitFor();
  const rows = page.locator("#records tbody tr");
  const hasRows = (count) => until(async () => (await rows.count()) === count);
  const download = async (name) => {
    const [file] = await Promise.all([page.waitForEvent("download"), link(name).click()]);
    return readFileSync(await file.path());
  };
  const send = async (record) => {
    const { status, body } = await api("POST", `/topics/${topic}/send`, record);
    assert.equal(status, 200, JSON.stringify(body));
    return body;
  };

  cli("topic", "create", topic, "--partitions", "3");
  cli("topic", "create", copy, "--partitions", "1");
  const orders = Array.from({ length: 70 }, (_, n) => `order-${n}\t{"order":${n},"state":"paid"}\n`);
  cli.input(orders.join(""), "produce", topic, "-K", "\\t");
  const script = "<script>console.error('ran')</script>";
  const json = await send({ key: script, value: '{"z":12345678901234567890123,"a":"<b>"}', headers: [`<i>=${script}`] });
  const binary = await send({ key: "=1+1", value: "/wANCg==", value_encoding: "base64", partition: 1 });
  await send({ key: "large", value: "x".repeat(500000) });
  await send({ key: "order-1", tombstone: true });

  await open(path);
  await hasRows(50);
  await shows(script);
  assert.ok((await page.content()).length < 100000);
  await shot("records");
  assert.ok((await download("Download CSV")).toString().includes(`"'=1+1"`));
  const lines = (await download("Download JSON lines")).toString().trim().split("\n").map((it) => JSON.parse(it));
  assert.equal(lines.length, 50);
  assert.deepEqual(lines.find((it) => it.key === "=1+1").value, { base64: "/wANCg==" });
  await link("Older").click();
  await hasRows(24);

  await page.fill("#field-search", '"order":6\\d,');
  await page.check("#field-regex");
  await press("Find");
  await hasRows(10);
  await shot("records-search");
  await open(path);
  await page.fill("#field-key", "order-1");
  await press("Find");
  await hasRows(2);
  await link("search all partitions").click();
  await page.waitForURL(/key_in=all/);
  await hasRows(2);
  await open(`${path}?field=state&equals=paid`);
  await hasRows(50);
  assert.equal((await download("All matches as JSON lines")).toString().trim().split("\n").length, 70);

  // More lies between the two matches than one request reads.
  const [long, needle] = ["console-records-long", '{"a":{"b":7}}\n'];
  cli("topic", "create", long, "--partitions", "1");
  cli.input(needle + `${"x".repeat(900000)}\n`.repeat(80) + needle, "produce", long, "-z", "zstd");
  await open(`/topics/${long}/records?field=a.b&equals=7`);
  await shows("The search has ended.");
  await shows("Searched 82 records.");
  assert.equal(await rows.count(), 2);
  await shot("records-search-continued");

  await open(`${path}/${json.partition}/${json.offset}`);
  assert.equal(await page.locator("#value pre").textContent(), '{\n  "z": 12345678901234567890123,\n  "a": "<b>"\n}');
  await shot("record");
  await open(`${path}/1/${binary.offset}`);
  assert.deepEqual([...(await download("Download value"))], [255, 0, 13, 10]);
  await link("Send again").click();
  await page.fill("#field-to", copy);
  await press("Send again");
  await shows(`Sent the record to partition 0 of ${copy}, at offset 0.`);

  await link("Send a record").click();
  await page.fill("#field-value", "one\ntwo");
  await page.fill("#field-header_lines", "a=1\nb=2");
  await shot("record-send");
  await press("Send");
  await shows("at offset 1.");
  await api("POST", `/topics/${copy}/send`, { key: "", value: "one\r\ntwo" });
  const { body } = await api("GET", `/topics/${copy}/records?partition=0&offset=0`);
  assert.deepEqual(body.records.map((it) => [it.key, it.value, it.headers.length]), [
    ["=1+1", { base64: "/wANCg==" }, 0],
    [null, "one\ntwo", 2],
    ["", "one\r\ntwo", 0],
  ]);
  assert.equal(body.next_offset, 3);
  assert.equal((await api("GET", `/topics/${copy}/records?time=0`)).body.records.length, 3);

  await link("Start live tail").click();
  await link("Stop live tail").waitFor();
  cli.input(`${JSON.stringify(body.records[0])}\n`, "produce", copy, "--json");
  await hasRows(4);
  await link("3").focus();
  cli.input("later\n", "produce", copy);
  // Each request starts after the last response has been handled.
  for (let nth = 0; nth < 3; nth++) await page.waitForRequest(/tail=true/);
  assert.deepEqual([await page.locator(":focus").textContent(), await rows.count()], ["3", 4]);
  await link("3").blur();
  await hasRows(5);
  await link("Stop live tail").click();
  assert.deepEqual((await api("GET", `/topics/${copy}/records/0/3`)).body.record.value, body.records[0].value);

  assert.equal((await api("GET", `${path}?search=(&regex=true`)).status, 400);
  assert.equal((await api("GET", `${path}/0/9999`)).status, 404);
  assert.equal((await api("GET", "/topics/console-absent/records")).status, 404);
  assert.equal((await api("POST", "/topics/console-absent/send", { value: "a" })).status, 404);
  assert.ok(!cli("topic", "list").includes("console-absent"));
};
