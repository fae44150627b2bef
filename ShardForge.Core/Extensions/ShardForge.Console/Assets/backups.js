import { h } from './dom.js';
import { ago, bytes, count, dateTime, duration, timeSpan } from './format.js';
import { action } from './dialog.js';
import {
  badge, card, empty, facts, meter, muted, note, numeric, sql, switcher, table, tabs, textual, twoLines, when, withCode,
} from './widgets.js';

const tones = { Running: 'info', Failing: 'bad', Failed: 'bad', Ended: 'good', Unknown: 'warn' };

function progress({ done, total, unit }) {
  const amount = value => unit === 'bytes' ? bytes(value) : count(value), suffix = unit === 'bytes' ? '' : ` ${unit}`;
  if (done === null) return muted('–');
  return total ? [h('div', `${amount(done)} of ${amount(total)}${suffix}`), meter(done / total)] : amount(done) + suffix;
}

const taskColumns = [
  {
    title: 'Task', sort: task => task.name,
    cell: task => twoLines(h('b', task.name), [task.shard !== null && `shard ${task.shard}`, task.detail].filter(Boolean).join(', ')),
  },
  textual('Node', task => task.node),
  { title: 'State', sort: task => task.state, cell: task => badge(task.state, tones[task.state]) },
  { title: 'Progress', kind: 'num', cell: progress },
  { title: 'Started', sort: task => task.startedAt, cell: task => ago(task.startedAt) },
  { title: 'Last error', kind: 'wide', cell: ({ lastError, lastErrorAt: at }) => lastError && twoLines(lastError, at && ago(at)) },
  {
    title: 'Actions', kind: 'actions',
    cell: ({ canCancel, name, node, id }) =>
      canCancel && action('Cancel task', `Cancel the ${name} on ${node}`, 'cancel-task', { node, task: id }, { isDangerous: true }),
  },
];

const tasks = ({ tasks: answer }, choices) => card('Tasks', {
  hint: 'Jobs have an end. Recurring tasks run for as long as their node does.',
  tools: switcher('Filter', 'only', { jobs: 'Jobs and errors', all: 'All' }),
}, when(answer, ({ items }) => table('Tasks', taskColumns,
  items.filter(task => choices.only === 'all' || !task.isRecurring || task.state !== 'Running' || task.lastError),
  { key: task => `${task.node} ${task.name} ${task.id} ${task.shard}`, size: 15, none: 'No job is running, and no task has failed.' })));

const range = ({ from, until }) => from === until ? dateTime(from) : `${dateTime(from)} to ${dateTime(until)}`;

const schedule = ({ backups: answer }) => card('Scheduled backups', {
  tools: answer?.value?.store && action('Back up now', 'Back up now', 'back-up', {}),
}, when(answer, plan => [
  plan.problems.map(problem => note(withCode(problem), 'bad')),
  !plan.store ? empty(['No backups are scheduled. Set backup.store in the ', h('a', { href: '#settings' }, 'settings'), '.']) : [
    facts([
      ['Store and chain', `${plan.store}, ${plan.chain}`],
      ['Interval', duration(timeSpan(plan.interval))],
      ['Retention', plan.retention ? duration(timeSpan(plan.retention)) : 'for ever'],
      ['Archive', plan.isArchiving ? 'on' : 'off'],
      ['Next backup', plan.runningOn ? `running on ${plan.runningOn}` : dateTime(plan.nextDue)],
    ]),
    plan.listingError ? note(`It is not known what can be restored. ${plan.listingError}`) : [
      plan.restorable.length > 0 && note([h('b', 'Can be restored: '), range(plan.restorable[0]),
        plan.restorable.length > 1 && `, and earlier times with gaps, back to ${dateTime(plan.restorable.at(-1).from)}`], 'good'),
      table('Backups', [
        { title: 'Time', cell: backup => dateTime(backup.at) },
        { title: 'Name', cell: backup => h('code', backup.name) },
        { title: 'Kind', cell: backup => backup.isFull ? 'Full' : muted('Incremental') },
        numeric('Keys', backup => backup.keys),
        numeric('Size', backup => backup.bytes, bytes),
        { title: 'State', cell: backup => backup.problem ? badge(backup.problem, 'bad') : badge('Complete', 'good') },
      ], plan.backups, { key: backup => backup.name, size: 5, none: 'This node finds no backup in the store.' }),
    ]],
]));

const archives = ({ archives: answer }) => answer?.value?.length !== 0 && card('Archives started on this node', {},
  when(answer, all => table('Archives', [
    textual('Chain', archive => archive.chain),
    textual('Store', archive => archive.store),
    { title: 'Restorable until', cell: archive => dateTime(archive.restorableUntil) },
    { title: 'Problem', kind: 'wide', cell: archive => archive.problem },
  ], all)));

const holds = ({ status }) => card('History holds', { hint: 'A hold keeps old versions beyond the history window.' },
  when(status, ({ overview }) => table('Holds', [
    { title: 'Name', kind: 'wide', cell: hold => twoLines(h('b', hold.name), hold.reason) },
    textual('Node', hold => hold.nodeId),
    { title: 'Since', cell: hold => ago(hold.since) },
    { title: 'Expires', cell: hold => dateTime(hold.expires) },
    numeric('Size here', hold => hold.bytes, bytes),
  ], overview.holds, { size: 10, none: 'There are no holds.' })));

const events = ({ events: answer }) => card('Events', { hint: 'The last 100 changes of the schema and the cluster' },
  when(answer, ({ items }) => table('Events', [
    { title: 'Time', sort: event => event.at, cell: event => dateTime(event.at) },
    { title: 'Kind', sort: event => event.kind, cell: event => badge(event.kind, event.kind === 'action' && 'info') },
    { title: 'Event', kind: 'wide', cell: event => event.kind === 'ddl' ? sql(event.text) : event.text },
    textual('Database', event => event.database),
    textual('By', event => event.user),
    textual('Node', event => event.node),
  ], items, { size: 25, none: 'No events.' })));

export default {
  title: 'Tasks and backups',
  icon: 'M4 5h16v4H4zM6 9v10h12V9M10 13h4',
  questions: ({ tab }) => tab === 'events' ? { events: { every: 5 } } : { tasks: {}, backups: { every: 15 }, archives: { every: 5 } },
  show: (answers, choices) => [
    tabs({ tasks: 'Tasks and backups', events: 'Events' }),
    (choices.tab === 'events' ? [events] : [tasks, schedule, archives, holds]).map(part => part(answers, choices)),
  ],
};
