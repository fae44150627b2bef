import { h } from './dom.js';
import { age, count, dateTime, duration, milliseconds, number, percent, plural, sum } from './format.js';
import { action } from './dialog.js';
import { user } from './server.js';
import { badge, card, meter, muted, numeric, search, sql, table, tabs, textual, twoLines, when } from './widgets.js';

const who = ({ user: role, database }) => database ? `${role} in ${database}` : role;
const literal = text => user().showData ? sql(text) : muted('Hidden without ShowData');

function statements(answer, { filter = '' }) {
  return card('Statements by cost', { hint: 'The 100 that have taken the most time, over all nodes', tools: search('Filter', 'filter') },
    when(answer, ({ items }) => {
      const total = sum(items.map(row => row.totalMilliseconds)), each = name => row => row.calls > 0 ? row[name] / row.calls : null;
      return table('Statements', [
        { title: 'Statement', kind: 'wide', cell: row => twoLines(sql(row.query), who(row)) },
        {
          title: 'Total time', kind: 'num', sort: row => row.totalMilliseconds,
          cell: row => [h('div', milliseconds(row.totalMilliseconds), muted(` ${percent(row.totalMilliseconds / total)}`)),
            meter(row.totalMilliseconds / total)],
        },
        numeric('Calls', row => row.calls),
        numeric('Mean', row => row.meanMilliseconds, milliseconds),
        numeric('Max', row => row.maxMilliseconds, milliseconds),
        numeric('Rows read per call', each('rowsRead'), number),
        numeric('Trips per call', each('roundTrips'), number),
        numeric('Retries', row => row.retries),
      ], items.filter(row => row.query.toLowerCase().includes(filter.toLowerCase())),
      { key: row => `${who(row)} ${row.query}`, size: 25, sortedBy: 'Total time',
        none: filter ? 'No statement matches.' : 'No statements.' });
    }));
}

// Orders the sessions that block or wait as a tree, each under its first blocker. Those in a deadlock have no root, and come last.
function waitTree(all) {
  const ids = new Set(all.map(session => session.processId)), blockers = new Set(all.flatMap(session => session.blockedBy));
  const waiters = Map.groupBy(all, session => session.blockedBy.find(id => ids.has(id))), rows = new Map();
  const visit = (session, depth) => {
    if (rows.has(session.processId)) return;
    rows.set(session.processId, { ...session, depth });
    for (const waiter of waiters.get(session.processId) ?? []) visit(waiter, depth + 1);
  };
  for (const session of [...waiters.get(undefined) ?? [], ...all]) {
    if (blockers.has(session.processId) || session.blockedBy.length > 0) visit(session, 0);
  }
  return [...rows.values()];
}

function state({ state: text, blockedBy, waitEvent }) {
  if (blockedBy.length > 0) return twoLines(badge('blocked', 'bad'), `${waitEvent ?? 'lock'}, by ${blockedBy.join(', ')}`);
  if (waitEvent === 'Admission') return twoLines(badge('queued', 'warn'), 'for admission');
  return badge(text, text === 'active' ? 'good' : text === 'idle' ? null : 'warn');
}

const sessionColumns = [
  {
    title: 'Session',
    cell: row => h('div.branch', Array.from({ length: Math.min(row.depth ?? 0, 8) }, () => h('i', { 'aria-hidden': 'true' })),
      h('div', twoLines(h('b', row.processId), `on ${row.node}`))),
  },
  {
    title: 'Role and database', kind: 'value',
    cell: row => twoLines(who(row), row.application || row.address || (row.isInProcess && 'in process')),
  },
  { title: 'State', kind: 'value', cell: state },
  { title: 'Statement', kind: 'wide', cell: row => literal(row.query) },
  { title: 'Running', kind: 'num', cell: row => duration(row.state === 'active' ? age(row.queryStart) : null) },
  { title: 'In transaction', kind: 'num', cell: row => duration(age(row.transactionStart)) },
  {
    title: 'Actions', kind: 'actions',
    cell: ({ processId, state: text, isInProcess }) => [
      text === 'active' && action('Cancel query', `Cancel the statement of session ${processId}`, 'cancel', { processId }),
      !isInProcess && action('Terminate', `Terminate session ${processId}`, 'terminate', { processId }, { isDangerous: true }),
    ],
  },
];

const sessions = answer => [
  card('Who blocks whom', { hint: 'A waiting session stands under the one that it waits for.' }, when(answer, ({ items, warnings }) =>
    table('Waits', sessionColumns, waitTree(items),
      { key: row => row.processId, none: `No session ${warnings.length > 0 ? 'is known to wait' : 'waits'} for another.` }))),
  answer?.value && card('Sessions', { hint: plural(answer.value.total, 'session') },
    table('Sessions', sessionColumns, answer.value.items, { key: row => row.processId, size: 25, none: 'No sessions.' })),
];

const slow = answer => card('Slow statements', { hint: 'Those that took a second, or reached log_min_duration_statement' },
  when(answer, ({ items }) => table('Slow statements', [
    { title: 'Ended', sort: row => row.at, cell: row => dateTime(row.at) },
    { title: 'Statement', kind: 'wide', cell: row => twoLines(literal(row.query), row.parameters) },
    textual('Role and database', who, 'value'),
    textual('Node', row => row.node),
    numeric('Duration', row => row.milliseconds, milliseconds),
    numeric('Rows read', row => row.rowsRead, count),
    { title: 'Result', cell: row => row.sqlState ? badge(row.sqlState, 'bad') : plural(row.rows, 'row') },
  ], items, { size: 25, none: 'No slow statements.' })));

const views = { statements, sessions, slow };
const viewOf = ({ tab }) => Object.hasOwn(views, tab) ? tab : 'statements';

export default {
  title: 'SQL activity',
  icon: 'M3 12h4l3-8 4 16 3-8h4',
  questions: choices => ({ [viewOf(choices)]: { every: choices.tab === 'sessions' ? 2 : 5 } }),
  show: (answers, choices) => [
    tabs({ statements: 'Statements', sessions: 'Sessions', slow: 'Slow statements' }),
    views[viewOf(choices)](answers[viewOf(choices)], choices),
  ],
};
