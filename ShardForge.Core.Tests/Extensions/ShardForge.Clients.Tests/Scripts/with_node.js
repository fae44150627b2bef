// node-postgres: a pool, parameters without types, named statements, portals, notifications.
const { once } = require('node:events');
const { Pool } = require('pg');
const Cursor = require('pg-cursor');

const show = (...values) => console.log(JSON.stringify(values));

async function main() {
    const pool = new Pool({ max: 4, statement_timeout: 60000 });
    await pool.query('create table t (id int primary key, name text, at timestamptz, tags text[], data jsonb, raw bytea, ok bool)');
    const insert = (...values) => pool.query({ name: 'insert', text: 'insert into t values ($1, $2, $3, $4, $5, $6, $7)', values });
    await Promise.all([1, 2, 3, 4, 5].map(i => insert(i, `é${i}`, new Date(i * 1e11), ['a b', null], { i }, Buffer.from([i]), i > 2)));
    const some = await pool.query('select *, id * 1.5 as more from t where id = any ($1) order by id limit $2', [[1, 3, 5], 2]);
    show(some.command, some.rowCount, some.rows);
    show(some.fields.map(field => [field.name, field.dataTypeID, field.columnID]));
    show((await pool.query('select count(*) from t; update t set ok = not ok')).map(result => [result.rowCount, result.rows]));
    for (const values of [[1], ['x'], [null], [], [8, 9]])
        await pool.query({ text: 'insert into t values ($1)', values, queryMode: 'extended' }).catch(e => show(e.code, e.message));
    const client = await pool.connect();
    const cursor = client.query(new Cursor('select id from t where id > $1 order by id', [1]));
    show(await cursor.read(3), await cursor.read(3));
    await cursor.close();
    await client.query('listen jobs');
    const [[heard]] = await Promise.all([once(client, 'notification'), pool.query('select pg_notify($1, $2)', ['jobs', 'first'])]);
    show(heard.channel, heard.payload);
    client.release();
    await pool.end();
}

main();
