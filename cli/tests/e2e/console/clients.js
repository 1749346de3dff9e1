// Clients, transactions, denials, users, ACLs and quotas.

const HOSTILE = "<img src=x onerror=alert(1)>";

async function clients({ page, open, api, shot, cli, assert, until }) {
  cli("topic", "create", "clients-orders", "--partitions", "1");
  cli.spawn("consume", "clients-orders");
  await until(async () => {
    const { rows } = (await api("GET", "/clients")).body.clients;
    return rows.some((it) => it.client_id === "odradek-cli" && it.software === "odradek-cli");
  });
  await open("/clients");
  await page.locator("#clients").getByText("odradek-cli").first().waitFor();
  await shot("clients");

  // kcat reads its input in blocks, and commits when it ends.
  const producer = cli.kcat("-P", "-t", "clients-orders", "-X", `transactional.id=${HOSTILE}`);
  producer.stdin.write("in a transaction\n".repeat(200));
  const openCount = async () => (await api("GET", "/transactions")).body.transactions.total;
  const state = async () => (await api("GET", "/topics/clients-orders/records")).body.records[0]?.transaction;
  await until(async () => (await openCount()) === 1 && (await state()) === "open");
  await page.getByRole("link", { name: "Transactions" }).click();
  await page.locator("#transactions").getByText(HOSTILE).first().waitFor();
  await shot("transactions");
  producer.stdin.end();
  await until(async () => (await openCount()) === 0 && (await state()) === "commit_marker");
  assert.equal((await api("GET", "/topics/clients-orders/records/0/0")).body.record.transaction, "committed");
}

async function usersAndQuotas({ page, open, api, shot, cli, assert, until }) {
  cli.input("a password\n", "user", "set", "clients-ben");
  cli("quota", "set", `client:${HOSTILE}`, "produce=1MiB");
  await until(async () => (await api("GET", "/security/users?users.filter=clients-ben")).body.users.total);
  await until(async () => (await api("GET", "/security/quotas?quotas.filter=onerror")).body.quotas.total);
  await open("/security");
  await page.getByRole("link", { name: "Users" }).click();
  await page.locator("#users").getByText("clients-ben").waitFor();
  await shot("users");
  await page.getByRole("link", { name: "Quotas" }).click();
  await page.locator("#quotas tr", { hasText: HOSTILE }).getByText("1.0 MiB/s").waitFor();
  assert.equal(await page.locator("img[src=x]").count(), 0);
  await shot("quotas");
}

async function aclsAndDenials({ page, open, api, shot, cli, assert, until }) {
  await open("/security/acls");
  if (!(await api("GET", "/security/acls")).body.has_authorizer) {
    await page.getByText("This cluster has no authorizer").waitFor();
    return shot("acls");
  }
  cli("acl", "allow", "alice", "read", `group:${HOSTILE}`);
  await until(async () => (await api("GET", "/security/acls?acls.filter=onerror")).body.acls.total);
  await open("/security/acls");
  await page.locator("#acls").getByText(HOSTILE).waitFor();
  await shot("acls");

  await page.getByRole("link", { name: "Add an ACL" }).click();
  await page.fill("#field-user", "clients-ben");
  await page.fill("#field-resource_name", "clients-");
  await page.selectOption("#field-pattern", "prefixed");
  await shot("acl-add");
  await page.getByRole("button", { name: "Preview" }).click();
  await page.getByRole("button", { name: "Add the ACL" }).click();
  await until(async () => /clients-ben\s+allowed\s+read\s+topic:clients-\*/.test(cli("acl", "list")));
  // The broker may apply the ACL after the page has loaded.
  await page.locator("#acls").waitFor();
  const added = page.locator("#acls tr", { hasText: "clients-ben" });
  await until(async () => {
    if (!(await added.count())) await page.reload();
    return added.count();
  });
  await added.getByRole("link", { name: "Remove" }).click();
  await page.getByText("will be denied at once").waitFor();
  await shot("acl-remove");
  await page.getByRole("button", { name: "Remove the ACL" }).click();
  await page.getByText("Removed the ACL.").waitFor();
  await until(async () => !cli("acl", "list").includes("clients-ben"));
  assert.match(cli("acl", "list"), /alice/);

  // A user without rights on the cluster neither sees nor cancels moves.
  const asAlice = async (method, path, body) => {
    const json = "application/json";
    const headers = { accept: json, "content-type": json, authorization: `Basic ${btoa("alice:alice")}` };
    return (await fetch(new URL(path, page.url()), { method, headers, body })).status;
  };
  assert.equal(await asAlice("GET", "/moves"), 403);
  assert.equal(await asAlice("POST", "/moves/cancel", '{"confirm": true}'), 403);
  const forHerself = { user: "alice", permission: "allow", operation: "all", resource_type: "cluster", confirm: true };
  assert.equal(await asAlice("POST", "/security/acls/add", JSON.stringify(forHerself)), 403);
  await until(async () => (await api("GET", "/security?denials.filter=alice")).body.denials.total);
  await open("/security");
  await page.locator("#denials").getByText("odradek acl allow 'User:alice' describe cluster").first().waitFor();
  await shot("denials");
}

module.exports = async (tools) => {
  await clients(tools);
  await usersAndQuotas(tools);
  await aclsAndDenials(tools);
};
