import { h } from './dom.js';
import { bytes, number, percent, rate, seconds } from './format.js';
import { chart } from './chart.js';
import { colorOf, note, switcher, tabs, when } from './widgets.js';

// A graph is its title, hint and format, its series by label, and optionally true to always draw it by node. By node, only the first
// series is drawn.
const groups = {
  sql: ['SQL', [
    ['Statements', 'per second', rate, { All: 'sql.rate' }],
    ['Statement latency', '99th percentile', seconds, { p99: 'sql.p99', p50: 'sql.p50' }],
    ['Failed statements', 'per second', rate, { Errors: 'sql.errors' }],
    ['Connections', 'PostgreSQL clients', number, { All: 'connections' }],
    ['Key-value calls', 'per second', rate, { All: 'kv.rate', Errors: 'kv.errors' }],
    ['Key-value latency', '99th percentile', seconds, { p99: 'kv.p99' }]]],
  transactions: ['Transactions', [
    ['Conflicts', 'per second', rate, { Conflicts: 'conflicts' }],
    ['Retries', 'per second', rate, { Retries: 'retries' }],
    ['Lock waits', '99th percentile', seconds, { p99: 'locks.p99' }],
    ['Oldest snapshot or hold', 'age', seconds, { Oldest: 'history.age' }]]],
  admission: ['Admission', [
    ['Admission queue', 'statements and calls', number, { Waiting: 'admission.waiting' }],
    ['Admission wait', '99th percentile', seconds, { p99: 'admission.p99' }],
    ['Refused', 'per second', rate, { Refused: 'admission.refused' }]]],
  raft: ['Raft', [
    ['Proposals', 'per second', rate, { All: 'proposals' }],
    ['Replication latency', '99th percentile', seconds, { p99: 'proposals.p99' }],
    ['Leaders', 'shards', number, { All: 'leaders' }],
    ['Leader changes', 'per second', rate, { All: 'elections' }],
    ['Apply lag', 'log entries', number, { 'Slowest replica': 'lag' }],
    ['Round trips between nodes', '99th percentile', seconds, { p99: 'trips.p99' }]]],
  storage: ['Storage', [
    ['Engine files', 'size', bytes, { 'All replicas': 'storage' }],
    ['Free disk space', 'size', bytes, { 'Fullest node': 'disk.free' }],
    ['Log fsync', '99th percentile', seconds, { p99: 'fsync.p99' }],
    ['Compaction debt', 'size', bytes, { All: 'debt' }],
    ['Write stalls', 'per second', rate, { All: 'stalls' }],
    ['Block cache misses', 'per second', rate, { All: 'cache.misses' }]]],
  process: ['Process', [
    ['CPU', 'of one core', percent, { 'Busiest node': 'cpu' }],
    ['Resident memory', 'with the application', bytes, { 'Largest node': 'memory' }]]],
};

export function graphs(history, status, list, allByNode) {
  const members = status?.value?.overview.nodes ?? [];
  return h('div.charts', { key: 'charts' }, list.map(([title, hint, format, series, isByNode = allByNode]) => chart({
    title, hint, format, times: history.times,
    lines: isByNode
      ? Object.entries(history.nodes).map(([id, own]) =>
        ({ label: id, color: colorOf(members, id), values: own[Object.values(series)[0]] }))
      : Object.entries(series).map(([label, name], i) => ({ label, color: `c${i}`, values: history.cluster[name] })),
  })));
}

export function coverage(history, status) {
  const members = status?.value?.overview.nodes.length, answered = history.answered.at(-1);
  if (history.problem) return note(`The last sample failed. ${history.problem}`);
  return answered < members && note(`The newest values cover ${answered} of ${members} nodes. The others did not answer.`);
}

export default {
  title: 'Metrics',
  icon: 'M4 4v16h16M8 15l4-5 3 3 5-7',
  questions: ({ range, by }) => ({ metrics: { query: { minutes: range === 'hour' ? 60 : 10, nodes: by === 'sum' ? 0 : 1 }, every: 5 } }),
  show: ({ metrics, status }, { tab, by, range }) => [
    h('div.toolbar',
      tabs(Object.fromEntries(Object.entries(groups).map(([name, [title]]) => [name, title])), { by, range }),
      h('div.tools', switcher('Lines', 'by', { node: 'Each node', sum: 'Cluster' }),
        switcher('Time', 'range', { recent: '10 minutes', hour: '1 hour' }))),
    when(metrics, history => [coverage(history, status),
      graphs(history, status, groups[Object.hasOwn(groups, tab) ? tab : 'sql'][1], by !== 'sum')]),
  ],
};
