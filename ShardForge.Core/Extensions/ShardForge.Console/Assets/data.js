import { h, choose, link, route } from './dom.js';
import { bytes, count, dateTime, plural } from './format.js';
import { edit, editor } from './editor.js';
import { user } from './server.js';
import { badge, button, card, empty, muted, pager, search, stat, switcher, table, tabs, when } from './widgets.js';

const quote = name => `"${name.replaceAll('"', '""')}"`;
const size = (title, valueOf) => ({ title, kind: 'num', cell: row => bytes(valueOf(row)) });

// The address names the database, unless it is the default one, which is the first of the list.
const within = choices => link({ database: route().choices.database, ...choices });

function chooser(answer, { database = '', tab }) {
  const [first, ...others] = answer?.value?.map(each => each.name) ?? [];
  const options = new Map([['', first ?? 'default'], ...[...others, database].filter(Boolean).map(name => [name, name])]);
  return h('label.tools', muted('Database'),
    h('select', { onchange: ({ target }) => { location.hash = link({ tab, database: target.value }); } },
      [...options].map(([value, name]) => h('option', { value, selected: value === database }, name))));
}

// The page opens on the default database, which is empty if the application names one of its own.
function noTables(databases, { database }) {
  const others = database ? [] : (databases?.value ?? []).slice(1).map(each => each.name).filter(name => !/^template[01]$/.test(name));
  if (others.length === 0) return 'The database has no tables.';
  return ['The default database has no tables. Open ',
    others.slice(0, 5).map((name, i) => [i > 0 && ', ', h('a', { href: link({ database: name }) }, name)]),
    others.length > 5 ? ', or choose another one.' : '.'];
}

const tables = ({ tables: answer, databases }, choices) => [
  answer?.value && h('div.stats', stat('Tables', count(answer.value.tables), `in ${plural(answer.value.schemas, 'schema')}`),
    stat('Indexes', count(answer.value.indexes), 'with primary keys'), stat('Size', bytes(answer.value.bytes), 'estimate for one replica')),
  card('Tables',
    { tools: [search('Schema or table', 'search', { skip: null }), switcher('Order', 'sort', { name: 'By name', size: 'By size' })] },
    when(answer, page => [
      table('Tables', [
        { title: 'Schema', cell: row => h('a.plain', { href: within({ search: `${row.schema}.` }) }, muted(row.schema)) },
        {
          title: 'Table', kind: 'wide',
          cell: row => [h('a', { href: within({ schema: row.schema, table: row.name }) }, row.name),
            row.isPartition && muted(' partition')],
        },
        { title: 'Rows (estimate)', kind: 'num', cell: row => count(row.rows) },
        { title: 'Columns', kind: 'num', cell: row => count(row.columns) },
        { title: 'Indexes', kind: 'num', cell: row => count(row.indexes) },
        size('Size with indexes', row => row.bytes),
      ], page.rows, { none: page.tables > 0 ? 'No table matches.' : noTables(databases, choices) }),
      pager(Number(choices.skip) || 0, 50, page.matches, skip => choose({ skip })),
    ])),
];

const definition = (answer, choices) => [
  h('div.toolbar', h('h2.crumbs', h('a', { href: within({}) }, 'Tables'), muted(` / ${choices.schema} / `), choices.table),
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
  questions({ tab, database = '', table: name, schema = '', search: text = '', sort = '', skip = 0, prefix = '', from = '' }) {
    if (tab === 'keys') return { keys: user().showData && { query: { prefix, from }, every: 10 } };
    return {
      databases: { every: 15 },
      table: tab !== 'editor' && name && { query: { database, schema, name }, every: 60 },
      tables: tab !== 'editor' && !name && { query: { database, search: text, sort, skip }, every: 15 },
    };
  },
  show: (answers, choices) => [
    h('div.toolbar', { key: 'views' }, tabs({ tables: 'Tables', keys: 'Keys', editor: 'SQL editor' }, { database: choices.database }),
      choices.tab !== 'keys' && chooser(answers.databases, choices)),
    choices.tab === 'editor' ? editor() : choices.tab === 'keys' ? keys(answers.keys, choices)
      : choices.table ? definition(answers.table, choices) : tables(answers, choices),
  ],
};
