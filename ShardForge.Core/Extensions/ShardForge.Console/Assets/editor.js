// The SQL editor. Every text runs read-only first, and one that needs to write runs again after the user has confirmed it.
import { h, link, redraw, route } from './dom.js';
import { milliseconds, plural } from './format.js';
import { confirm } from './dialog.js';
import { post, user } from './server.js';
import { button, card, empty, muted, note, table } from './widgets.js';

const readOnlyTransaction = '25006';
let text = '', running = null, last = null, runs = 0;

export function edit(statement) {
  text = statement;
  location.hash = link({ tab: 'editor', database: route().choices.database });
}

async function run(prefix = '', mode = 'read', sent = text, database = route().choices.database) {
  if (running || !sent.trim()) return;
  running = new AbortController();
  redraw();
  const answer = await post(`sql/${mode}`, { text: prefix + sent, database }, running.signal);
  const needsWrite = mode === 'read' && !prefix && answer.value?.failure?.sqlState === readOnlyTransaction && user().allowActions;
  const cancelled = { error: `The statement was cancelled.${mode === 'write' ? ' It may have been committed before that.' : ''}` };
  last = needsWrite ? null : { ...running.signal.aborted ? cancelled : answer, sent, prefix, database, id: ++runs };
  running = null;
  redraw();
  if (needsWrite) {
    const where = database ? `the database ${database}` : 'the default database';
    confirm('Run SQL that can change data',
      [h('pre', sent), note(`This runs in ${where} as the role ${user().sqlRole}, and is committed.`, 'info')],
      'Run and commit', () => run('', 'write', sent, database));
  }
}

function failure({ message, position, detail, hint }, { sent, prefix }) {
  // The position counts characters from 1, in the text that was sent.
  const before = [...sent].slice(0, position - 1 - prefix.length).join('').split('\n'), line = sent.split('\n')[before.length - 1];
  const from = Math.max(0, before.at(-1).length - 40);
  return h('div.note.bad', { role: 'alert' }, h('b', message), detail && h('div', detail), hint && h('div', hint),
    position > prefix.length && h('pre', `${line.slice(from)}\n${before.at(-1).slice(from).replace(/[^\t]/gu, ' ')}^`));
}

// A line of a plan is an operator, with its estimates in parentheses, or a detail of the operator above it.
const plan = rows => h('pre.plan', { tabindex: 0 }, rows.map(([line], i) => {
  const [, indent, name, figures] = /^(\s*(?:->\s*)?)(.*?)(\s+\((?:cost|rows|actual|never).*)?$/s.exec(line);
  return h('div', muted(indent), i === 0 || indent.includes('->') ? h('b', name) : name, figures && muted(figures));
}));

function result({ columns, rows, tag }, i) {
  if (!columns) return note(tag, 'good');
  if (columns.length === 1 && columns[0].name === 'QUERY PLAN') return plan(rows);
  return [table(`Result ${last.id}.${i + 1}`, columns.map((column, at) => ({
    title: [column.name, h('span.type', column.type)],
    kind: /^(smallint|integer|bigint|numeric|real|double)/.test(column.type) ? 'num' : 'value',
    cell: row => row[at] ?? muted('NULL'),
  })), rows, { size: 100, none: 'No rows.', isGrid: true }),
  rows.length > 0 && h('p.foot', `${plural(rows.length, 'row')}${tag ? '' : ' shown'}`)];
}

function results({ value, error }) {
  return card('Result', { hint: value && milliseconds(value.milliseconds) }, error ? note(error, 'bad') : [
    value.notices.map(notice => note(notice, 'info')),
    value.results.map(result),
    value.failure && [failure(value.failure, last), value.results.length > 0 && note('The transaction that failed was rolled back.')],
    value.isTruncated && note('The result is too long and was cut. A text that only reads stops here.'),
    value.isRolledBack && !value.failure && note('The text left a transaction open, and it was rolled back. End the text with COMMIT.'),
  ]);
}

export function editor() {
  if (!user().sqlRole) return card('SQL editor', {}, empty('The editor is off. It needs the options ShowData and SqlRole.'));
  return [
    card('SQL editor', { hint: `Each run is a new session of the role ${user().sqlRole}${user().allowActions ? '' : ', read-only'}.` },
      h('div.editor',
        h('textarea', {
          'aria-label': 'SQL', rows: 8, spellcheck: 'false', autocapitalize: 'off', placeholder: 'select …',
          oninput: ({ target }) => { text = target.value; },
          onkeydown: event => { if (event.key === 'Enter' && (event.ctrlKey || event.metaKey)) run(); },
        }, text),
        h('div.tools', button('Run', () => run(), { class: 'primary', 'aria-disabled': running && 'true' }),
          button('Explain', () => run('explain ')), button('Explain analyze', () => run('explain analyze ')),
          running ? button('Stop', () => running?.abort(), { class: 'danger' })
            : h('span.muted.small.optional', 'Ctrl+Enter runs the text.')))),
    last && !running && last.database === route().choices.database && results(last),
  ];
}
