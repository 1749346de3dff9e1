// Registers and evolves orders with kafkajs's registry client, and prints each record as `TOPIC BASE64`.
const assert = require('node:assert/strict')
const fs = require('node:fs')
const { SchemaRegistry } = require('@kafkajs/confluent-schema-registry')

const first = { item: { name: 'spool' }, count: 3 }
const orders = { first, second: { ...first, note: 'grün' } }

// A client with empty caches.
const connect = () => new SchemaRegistry({ host: process.argv[2] }, { PROTOBUF: { messageName: 'Order' } })

const main = async () => {
  for (const { type, reference, ...schemas } of JSON.parse(fs.readFileSync(0, 'utf8'))) {
    await new SchemaRegistry({ host: process.argv[2] }).register({ type, schema: schemas.item }, { subject: reference })
    const [registry, subject] = [connect(), `${type}-value`]
    const references = [{ name: reference, subject: reference, version: 1 }]
    const register = (schema) => registry.register({ type, schema, references }, { subject })
    for (const [version, order] of Object.entries(orders)) {
      const { id } = await register(schemas[version])
      assert.equal(await registry.getLatestSchemaId(subject), id)
      const record = await registry.encode(id, order)
      assert.deepEqual(JSON.parse(JSON.stringify(await connect().decode(record))), order)
      console.log(type, record.toString('base64'))
    }
    await assert.rejects(register(schemas.incompatible), { status: 409 })
  }
}
main().catch((error) => {
  console.error(error)
  process.exit(1)
})
