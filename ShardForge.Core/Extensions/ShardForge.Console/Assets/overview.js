import { h } from './dom.js';
import { age, ago, bytes, count, duration, milliseconds, plural, rate, seconds, sum } from './format.js';
import { coverage, graphs } from './metrics.js';
import { badge, icon, stat, when, withCode } from './widgets.js';

const problemsMax = 20, slowSeconds = 600;

const verdicts = {
  Healthy: ['good', 'M5 12.5l4.5 4.5L19 7.5', 'Every shard has a leader, and no node reports a problem.'],
  Degraded: ['warn', 'M12 5v9M12 19v0', 'The database works, but something needs attention.'],
  Unhealthy: ['bad', 'M6 6l12 12M18 6L6 18', 'Some data cannot be read or written, or a replica on this node has stopped.'],
};

const problem = (label, tone, text, remedy) =>
  h('div.problem', badge(label, tone), h('div', h('div', h('b', text)), h('div.muted', remedy)));

// Blocked sessions and slow statements do not change the cluster's health, but they are often why somebody opens this page.
function sqlProblems(sessions, slow) {
  const blocked = sessions?.value?.items ?? [];
  const recent = slow?.value?.items.filter(statement => age(statement.at) < slowSeconds)
    .toSorted((a, b) => b.milliseconds - a.milliseconds) ?? [];
  const gap = sessions?.error ?? slow?.error ?? sessions?.value?.warnings[0] ?? slow?.value?.warnings[0];
  return [
    blocked.length > 0 && problem('SQL', 'warn',
      `${plural(sessions.value.total, 'session is', 'sessions are')} blocked. Session ${blocked[0].processId} waits for session `
        + `${blocked[0].blockedBy.join(' and ')}, in a statement that began ${duration(age(blocked[0].queryStart))} ago.`,
      ['End the blocking transaction, or ', h('a', { href: '#activity?tab=sessions' }, 'terminate its session'), '.']),
    recent.length > 0 && problem('SQL', 'info',
      `${plural(Math.max(slow.value.total, recent.length), 'statement was', 'statements were')} slow in the last ten minutes. `
        + `The slowest took ${milliseconds(recent[0].milliseconds)} on ${recent[0].node}, ${ago(recent[0].at)}.`,
      ['Find it among the ', h('a', { href: '#activity?tab=slow' }, 'slow statements'), ', and run it with EXPLAIN ANALYZE.']),
    gap && problem('SQL', null, 'There may be blocked sessions or slow statements that this node cannot see.', gap),
  ];
}

function verdict({ health, summary, problemDetails, recommendations }, others) {
  const [tone, path, meaning] = verdicts[health];
  return h('section.card', { 'aria-label': 'Health' },
    h('div.verdict', { class: tone }, icon(path), h('div', h('h2', summary), h('p.muted', meaning))),
    problemDetails.toSorted((a, b) => (b.severity === 'Unhealthy') - (a.severity === 'Unhealthy')).slice(0, problemsMax)
      .map(each => problem(each.severity, verdicts[each.severity][0], each.text, withCode(each.remedy))),
    problemDetails.length > problemsMax
      && h('p.foot', `${plural(problemDetails.length - problemsMax, 'more problem')}. The command shardforge status lists all.`),
    recommendations.map(text => problem('Advice', 'info', withCode(text))),
    others);
}

function numbers({ overview: { nodes }, shards, leaderless, underReplicated }) {
  const up = nodes.filter(node => node.isConnected).length, answered = nodes.filter(node => node.statistics).length;
  const share = value => shards > 0 ? count(value) : '–';
  return h('div.stats',
    stat('Nodes', `${up} of ${nodes.length}`, 'connected', up < nodes.length && 'bad'),
    stat('Shards', share(shards), `${count(sum(nodes.map(node => node.replicas)))} replicas`),
    stat('Without a leader', share(leaderless), 'shards', leaderless > 0 && 'bad'),
    stat('Missing a replica', share(underReplicated), 'shards', underReplicated > 0 && 'warn'),
    stat('Data', bytes(sum(nodes.map(node => node.statistics?.dataBytes))),
      answered < nodes.length ? `on ${answered} of ${nodes.length} nodes` : 'in all replicas'));
}

export default {
  title: 'Overview',
  icon: 'M4 11l8-7 8 7v9h-5v-6H9v6H4z',
  questions: () => ({
    metrics: { query: { nodes: 1 }, every: 5 }, sessions: { query: { brief: 1 }, every: 5 }, slow: { query: { brief: 1 }, every: 5 },
  }),
  show: ({ status, metrics, sessions, slow }) => [
    when(status, value => [verdict(value.overview, sqlProblems(sessions, slow)), numbers(value)]),
    when(metrics, history => [coverage(history, status), graphs(history, status, [
      ['Throughput', 'per second', rate, { 'SQL statements': 'sql.rate', 'Key-value calls': 'kv.rate' }],
      ['Latency', 'statements and calls', seconds, { p50: 'all.p50', p99: 'all.p99' }],
      ['Errors', 'per second', rate, { 'SQL statements': 'sql.errors', 'Key-value calls': 'kv.errors' }],
      ['Free disk space', 'on each node', bytes, { Free: 'disk.free' }, true],
    ])]),
  ],
};
