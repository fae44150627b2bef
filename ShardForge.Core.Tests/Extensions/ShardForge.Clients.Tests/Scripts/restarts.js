// Eight sessions insert rows while pg-logical-replication reads the slot s, and is replaced by a new consumer 24 times, also inside a
// transaction. The client confirms one more than the position of every message. Prints how many rows were written, and how many are lost.
const { Client } = require('pg');
const { LogicalReplicationService, PgoutputPlugin } = require('pg-logical-replication');

const writers = 8, transactions = 100, restarts = 24, seen = new Set();
let isComplete = false;

async function run(text, count = 1) {
  const client = new Client();
  await client.connect();
  for (let i = 0; i < count; i++) await client.query(text);
  await client.end();
}

// Resolves after a number of messages, or at the commit of the last row. Messages after that are neither handled nor confirmed.
async function consume(count) {
  const service = new LogicalReplicationService({}, { acknowledge: { auto: true, timeoutSeconds: 10 } });
  let open = [];
  await new Promise((resolve, reject) => {
    service.on('error', reject).on('data', (lsn, message) => {
      if (count <= 0) return;
      if (message.tag === 'insert') open.push(message.new);
      if (message.tag === 'commit') {
        open.forEach(row => seen.add(row.id));
        isComplete = open.some(row => row.note === 'last');
        open = [];
      }
      if (isComplete || --count === 0) {
        count = 0;
        service.acknowledge(lsn);
        service.config.acknowledge.auto = false;
        resolve();
      }
    });
    service.subscribe(new PgoutputPlugin({ protoVersion: 1, publicationNames: ['p'] }), 's')
      .catch(error => (error.code === '55006' ? resolve() : reject(error)));
  });
  await service.stop();
}

(async () => {
  await run('create table orders (id serial primary key, note text)');
  await run("select pg_create_logical_replication_slot('s', 'pgoutput')");
  const insert = "insert into orders (note) values ('a'), ('b'), ('c')";
  const writing = Promise.all(Array.from({ length: writers }, () => run(insert, transactions)))
    .then(() => run("insert into orders (note) values ('last')"));
  for (let restart = 0; !isComplete; restart++) await consume(restart < restarts ? 101 + restart : Infinity);
  await writing;
  const written = writers * transactions * 3 + 1;
  console.log(`${written} written, ${written - seen.size} lost`);
})().catch(error => { console.error(error); process.exit(1); });
