import { h, choose, link } from './dom.js';
import { bytes, count, dateTime, plural } from './format.js';
import { edit, editor } from './editor.js';
import { user } from './server.js';
import { badge, button, card, empty, muted, pager, search, stat, switcher, table, tabs, when } from './widgets.js';

const quote = name => `"${name.replaceAll('"', '""')}"`;
const size = (title, valueOf) => ({ title, kind: 'num', cell: row => bytes(valueOf(row)) });

const tables = (answer, choices) => [
  answer?.value && h('div.stats', stat('Tables', count(answer.value.tables), `in ${plural(answer.value.schemas, 'schema')}`),
    stat('Indexes', count(answer.value.indexes), 'with primary keys'), stat('Size', bytes(answer.value.bytes), 'estimate for one replica')),
  card('Tables',
    { tools: [search('Schema or table', 'search', { skip: null }), switcher('Order', 'sort', { name: 'By name', size: 'By size' })] },
    when(answer, page => [
      table('Tables', [
        { title: 'Schema', cell: row => h('a.plain', { href: link({ search: `${row.schema}.` }) }, muted(row.schema)) },
        { title: 'Table', kind: 'wide', cell: row => h('a', { href: link({ schema: row.schema, table: row.name }) }, row.name) },
        { title: 'Rows (estimate)', kind: 'num', cell: row => count(row.rows) },
        { title: 'Columns', kind: 'num', cell: row => count(row.columns) },
        { title: 'Indexes', kind: 'num', cell: row => count(row.indexes) },
        size('Size with indexes', row => row.bytes),
      ], page.rows, { none: page.tables > 0 ? 'No table matches.' : 'The database has no tables.' }),
      pager(Number(choices.skip) || 0, 50, page.matches, skip => choose({ skip })),
    ])),
];

const definition = (answer, choices) => [
  h('div.toolbar', h('h2.crumbs', h('a', { href: '#data' }, 'Tables'), muted(` / ${choices.schema} / `), choices.table),
    user().sqlRole && button('Query this table', () => edit(`select * from ${quote(choices.schema)}.${quote(choices.table)} limit 100`))),
  when(answer, ({ table: shown, ddl }) => [
    card('Columns', {}, table('Columns', [
      { title: 'Name', cell: column => h('b', column.name) },
      { title: 'Type', cell: column => h('code', column.type) },
      { title: 'Null', cell: column => column.isNullable ? muted('allowed') : 'not null' },
      { title: 'Default', kind: 'wide', cell: column => column.default && h('code', column.default) },
    ], shown.columns, { none: 'The table has no columns.' })),
    card('Indexes', {}, table('Indexes', [
      { title: 'Name', cell: index => h('b', index.name) },
      { title: 'Kind', cell: index => index.isPrimary ? badge('Primary key', 'info') : index.isUnique ? badge('Unique') : muted('Index') },
      { title: 'Columns', kind: 'wide', cell: index => h('code', index.columns.join(', ')) },
      size('Size', index => index.bytes),
    ], shown.indexes, { none: 'The table has no indexes.' })),
    card('DDL', { hint: 'Without privileges and comments' }, h('pre', { tabindex: 0 }, ddl)),
  ]),
];

const keys = (answer, choices) => !user().showData
  ? card('Keys', {}, empty('Keys and values are hidden. The host shows them with the option ShowData.'))
  : card('Keys', { hint: 'The key-value store, without the rows of tables', tools: search('Prefix', 'prefix', { from: null }) },
    when(answer, page => [
      table('Keys', [
        { title: 'Key', kind: 'value', cell: row => h('code', row.key) },
        { title: 'Value', kind: 'wide', cell: row => h('code', row.value) },
        size('Size', row => row.bytes),
        { title: 'Expires', cell: row => row.expiresAt ? dateTime(row.expiresAt) : muted('never') },
      ], page.rows, { none: choices.prefix ? 'No key has this prefix.' : 'There are no keys.' }),
      (page.next || choices.from) && h('div.pager', button('First', () => choose({ from: null }), { disabled: !choices.from }),
        button('Next', () => choose({ from: page.next }), { disabled: !page.next })),
    ]));

export default {
  title: 'Data',
  icon: 'M5 6c0-4 14-4 14 0s-14 4-14 0v12c0 4 14 4 14 0V6M5 12c0 4 14 4 14 0',
  questions({ tab, table: name, schema = '', search: text = '', sort = '', skip = 0, prefix = '', from = '' }) {
    if (tab === 'editor') return {};
    if (tab === 'keys') return { keys: user().showData && { query: { prefix, from }, every: 10 } };
    return name ? { table: { query: { schema, name }, every: 60 } } : { tables: { query: { search: text, sort, skip }, every: 15 } };
  },
  show: (answers, choices) => [
    tabs({ tables: 'Tables', keys: 'Keys', editor: 'SQL editor' }),
    choices.tab === 'editor' ? editor() : choices.tab === 'keys' ? keys(answers.keys, choices)
      : choices.table ? definition(answers.table, choices) : tables(answers.tables, choices),
  ],
};
