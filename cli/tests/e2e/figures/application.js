// A producer and a member of a group with the defaults of kafkajs. application.rs describes what it prints.
const { Kafka, logLevel } = require('kafkajs')

const [servers, topic, partitions, intervalMs] = process.argv.slice(1)
const kafka = new Kafka({ brokers: servers.split(','), logLevel: logLevel.NOTHING })
const report = (error) => console.log(`error ${error}`)
let isOver = false
process.stdin.on('end', () => (isOver = true)).resume()

// One record at a time in each partition, so that a retry cannot change their order. And one partition
// in each call: kafkajs skips a broker in a retry if that has responded before, even if it has become
// the leader of the failed partition, and then reports success for records that it never wrote.
const produce = async () => {
  const producer = kafka.producer()
  await producer.connect()
  let sent = 0
  while (!isOver) {
    const due = new Promise((resolve) => setTimeout(resolve, partitions * intervalMs))
    const send = async (_, partition) => {
      const number = sent++
      await producer.send({ topic, messages: [{ partition, value: String(number).padEnd(200) }] })
      console.log(`acked ${number}`)
    }
    await Promise.all([due, ...Array.from({ length: Number(partitions) }, send)])
  }
  console.log(`sent ${sent}`)
}

const consume = async () => {
  const consumer = kafka.consumer({ groupId: topic })
  consumer.on(consumer.events.CRASH, ({ payload }) => report(`the consumer crashed: ${payload.error}`))
  await consumer.connect()
  await consumer.subscribe({ topics: [topic], fromBeginning: true })
  const eachMessage = async ({ partition, message }) =>
    console.log(`read ${partition} ${message.offset} ${message.value.toString().trim()}`)
  await consumer.run({ eachMessage })
}

produce().catch(report)
consume().catch(report)
