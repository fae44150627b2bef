import { h } from './dom.js';
import { bytes, count, duration, milliseconds, percent } from './format.js';
import { action } from './dialog.js';
import { badge, card, colorOf, meter, muted, numeric, swatch, table, twoLines, when } from './widgets.js';

function state({ isConnected, statistics, isLeaving, isDrained, isStopping, isUnlisted }) {
  if (isStopping) return badge(isConnected ? 'Stopping' : 'Stopped', 'warn');
  if (!isConnected) return badge('Down', 'bad');
  if (isUnlisted) return badge('Unlisted', 'warn');
  if (!statistics) return badge('No answer', 'warn');
  return isLeaving ? badge('Leaving', 'warn') : isDrained ? badge('Drained', 'warn') : badge('Live', 'good');
}

const usage = (text, share) => share === null || !Number.isFinite(share) ? text
  : [h('div', text), meter(share, share > 0.95 ? 'bad' : share > 0.85 ? 'warn' : null)];

const diskShare = ({ statistics }) => statistics?.diskBytes ? 1 - statistics.diskFreeBytes / statistics.diskBytes : null;
const nameOf = (nodes, node) => [swatch(colorOf(nodes, node.id)), h('b', node.id)];

const actions = ({ id, isDrained }) => [
  isDrained ? action('Undrain', `Undrain node ${id}`, 'undrain', { node: id }) : action('Drain', `Drain node ${id}`, 'drain', { node: id }),
  action('Remove', `Remove node ${id}`, 'remove', { node: id }, { isDangerous: true, warning: 'It can return only as a new node.' }),
];

const members = nodes => card('Members', { hint: 'CPU and memory are those of the whole process, with its application.' }, table('Nodes', [
  {
    title: 'Node', sort: node => node.id,
    cell: node => [
      twoLines([nameOf(nodes, node), Object.entries(node.labels).map(label => h('span.chip', label.join('=')))], node.address),
      Object.entries(node.gateways).map(gateway => h('div.muted.small', gateway.join(' at '))),
      node.isInMemory ? h('div.muted.small', 'in memory') : [],
    ],
  },
  { title: 'State', cell: state },
  {
    title: 'Uptime', sort: node => node.statistics?.uptimeSeconds,
    cell: node => twoLines(duration(node.statistics?.uptimeSeconds), node.version && `version ${node.version}`),
  },
  { title: 'Leads', kind: 'num', sort: node => node.leaders, cell: node => twoLines(count(node.leaders), `of ${count(node.replicas)}`) },
  {
    title: 'CPU', kind: 'num', sort: node => node.statistics?.cpuUsage,
    cell: ({ statistics }) => usage(percent(statistics?.cpuUsage), statistics?.cpuUsage),
  },
  {
    title: 'Memory', kind: 'num', sort: node => node.statistics?.memoryBytes,
    cell: ({ statistics }) => usage(bytes(statistics?.memoryBytes), statistics?.memoryBytes / statistics?.memoryLimitBytes),
  },
  {
    title: 'Disk used', kind: 'num', sort: diskShare,
    cell: node => usage(percent(diskShare(node)), diskShare(node)),
  },
  { title: 'Actions', kind: 'actions', cell: actions },
], nodes, { key: node => node.id, none: 'This node does not know the members yet. The overview says why.' }));

const clients = nodes => nodes.length > 0 && card('Client nodes', { hint: 'They hold no data, and may stop at any time.' },
  table('Client nodes', [
    { title: 'Node', sort: node => node.id, cell: node => h('b', node.id) },
    { title: 'State', cell: node => node.isConnected ? badge('Live', 'good') : badge('No answer', 'warn') },
    { title: 'Version', cell: node => node.version ?? '–' },
    numeric('Uptime', node => node.statistics?.uptimeSeconds, duration),
    numeric('CPU', node => node.statistics?.cpuUsage, percent),
    numeric('Memory', node => node.statistics?.memoryBytes, bytes),
  ], nodes, { key: node => node.id }));

const services = rows => rows.length > 0 && card('Leader services', { hint: 'Each runs on one copy of the application.' },
  table('Leader services', [
    { title: 'Service', sort: row => row.name, cell: row => h('b', row.name) },
    { title: 'Leader', cell: row => row.leaderNodeId ?? badge('None', 'warn') },
    numeric('Failures', row => row.failures, count),
    { title: 'Last error', cell: row => row.lastError ?? '–' },
  ], rows, { key: row => row.name }));

function memory(nodes) {
  const parts = [...new Set(nodes.flatMap(node => node.statistics?.memory.map(part => part.name) ?? []))];
  return card('Memory by part', {}, table('Memory', [
    { title: 'Node', cell: node => nameOf(nodes, node) },
    ...parts.map(name => ({
      title: name[0].toUpperCase() + name.slice(1), kind: 'num',
      cell: node => {
        const part = node.statistics?.memory.find(each => each.name === name);
        return part?.limitBytes ? [h('div', bytes(part.bytes), muted(` of ${bytes(part.limitBytes)}`)), meter(part.bytes / part.limitBytes)]
          : bytes(part?.bytes);
      },
    })),
  ], nodes));
}

const disks = nodes => card('Disks', {}, table('Disks', [
  { title: 'Node', cell: node => nameOf(nodes, node) },
  { title: 'Engine', cell: node => node.statistics?.storageEngine ?? '–' },
  numeric('Data', node => node.statistics?.dataBytes, bytes),
  numeric('Log', node => node.statistics?.logBytes, bytes),
  numeric('Free', node => node.statistics?.diskFreeBytes, bytes),
  numeric('Volume', node => node.statistics?.diskBytes, bytes),
  ...nodes.some(node => Number.isFinite(node.statistics?.coldBytes)) ? [
    numeric('Cold', node => node.statistics?.coldBytes, bytes),
    numeric('Cold cache', node => node.statistics?.coldCacheBytes, bytes),
  ] : [],
  {
    title: 'Read queue',
    cell: ({ statistics }) => statistics?.readQueue ? statistics.readQueue + (statistics.directReads ? ', direct' : '') : '–',
  },
], nodes, { isGrid: true }));

const tones = { working: 'good', emptying: 'warn' };

function directories(nodes) {
  const rows = nodes.flatMap(node => (node.statistics?.disks ?? []).map(disk => ({ node, ...disk })));
  return rows.length > 0 && card('Directories', {}, table('Directories', [
    { title: 'Node', cell: row => nameOf(nodes, row.node) },
    { title: 'Directory', cell: row => [row.path, row.hasLog && h('span.chip', 'log')] },
    { title: 'State', cell: row => badge(row.state[0].toUpperCase() + row.state.slice(1), tones[row.state] ?? 'bad') },
    numeric('Replicas', row => row.replicas, count),
    numeric('Free', row => row.freeBytes, bytes),
    {
      title: 'Last scrub', kind: 'num',
      cell: ({ node: { statistics: { at, scrubbedAt } } }) =>
        scrubbedAt ? `${duration(Math.max(0, new Date(at) - new Date(scrubbedAt)) / 1000)} ago` : '–',
    },
  ], rows));
}

const trips = nodes => nodes.length > 1 && card('Round trips', {}, table('Round trips', [
  { title: 'From', cell: node => nameOf(nodes, node) },
  ...nodes.map(to => ({
    title: `to ${to.id}`, kind: 'num',
    cell: from => from === to ? '' : Object.hasOwn(from.roundTrips, to.id) ? milliseconds(from.roundTrips[to.id])
      : from.statistics?.uptimeSeconds > 0 ? badge('No link', 'bad') : '–',
  })),
], nodes, { isGrid: true }));

export default {
  title: 'Nodes',
  icon: 'M4 4h16v7H4zM4 13h16v7H4zM8 7.5h0M8 16.5h0',
  questions: () => ({}),
  show: ({ status }) => when(status, ({ overview: { nodes, clientNodes = [], leaderServices = [] } }) =>
    [members(nodes), clients(clientNodes), services(leaderServices),
      nodes.length > 0 && [memory(nodes), h('div', { class: nodes.length > 4 ? 'page' : 'columns' }, disks(nodes), trips(nodes))],
      directories(nodes)]),
};
