import { h, choose } from './dom.js';
import { bytes, count, plural, rate } from './format.js';
import { action } from './dialog.js';
import { badge, card, colorOf, muted, numeric, search, swatch, switcher, table, when } from './widgets.js';

const slots = 65536;
const loadOf = shard => shard.readsPerSecond === null ? null : shard.readsPerSecond + shard.writesPerSecond;

// All shards of one look, { color, opacity }, are one path, because an element for each of thousands of replicas would be slow.
function lane(label, shards, total, look, describe) {
  const gap = total > 128 ? 0 : 120;
  const box = ({ slots: { first, last } }) => `M${first} 0h${Math.max((last - first + 1) / 2, last - first + 1 - gap)}V10H${first}z`;
  const under = ({ clientX, currentTarget }) => {
    const { left, width } = currentTarget.getBoundingClientRect(), slot = Math.floor((clientX - left) / width * slots);
    return shards.find(shard => shard.slots.first <= slot && slot <= shard.slots.last);
  };
  const events = {
    onclick: event => choose({ shard: under(event)?.id }),
    onpointermove: event => {
      const shard = under(event);
      event.currentTarget.title = shard ? `Shard ${shard.id}: ${describe(shard)}` : '';
    },
  };
  const groups = [...Map.groupBy(shards, shard => Object.values(look(shard)).join()).values()];
  return [h('div.lane-name', label), h('div.lane', events, h('svg', { viewBox: `0 0 ${slots} 10`, preserveAspectRatio: 'none' },
    groups.map(all => h('path', { class: look(all[0]).color, 'fill-opacity': look(all[0]).opacity, d: all.map(box).join('') }))))];
}

function map({ nodes, shards }, by) {
  const [valueOf, format] = { load: [loadOf, rate], size: [shard => shard.bytes, bytes] }[by] ?? [];
  const highest = valueOf && shards.some(shard => valueOf(shard) !== null) ? Math.max(...shards.map(valueOf)) : null;
  const leaderless = shards.filter(shard => !shard.leader);
  const heat = shard => valueOf(shard) === null ? { color: 'unknown' }
    : { color: 'c1', opacity: 0.12 + 0.88 * Math.round(20 * valueOf(shard) / (highest || 1)) / 20 };
  const ofNode = ({ id, isConnected }) => lane([swatch(colorOf(nodes, id)), id],
    shards.filter(shard => shard.replicas.some(replica => replica.node === id)), shards.length,
    shard => ({ color: isConnected ? colorOf(nodes, id) : 'unknown', opacity: shard.leader === id ? 1 : 0.22 }),
    shard => `${id} ${!isConnected ? 'is down' : shard.leader === id ? 'leads' : 'follows'}`);
  const lanes = valueOf ? lane(by === 'load' ? 'Operations' : 'Size', shards, shards.length, heat, shard => format(valueOf(shard)))
    : [nodes.map(ofNode),
      leaderless.length > 0 && lane('No leader', leaderless, shards.length, () => ({ color: 'bad' }), () => 'no leader')];
  return card('Hash range', {
    hint: valueOf ? `The stronger the colour, the higher the value. The highest is ${format(highest)}.`
      : 'Each row is a node. It leads the solid shards and follows the pale ones.',
    tools: switcher('Colour', 'by', { leader: 'Leader', load: 'Load', size: 'Size' }),
  }, h('div.map', { role: 'img', 'aria-label': 'The shards by hash slot. The table below has the same facts.', class: valueOf && 'tall' },
    lanes, h('div'), h('div.x', [0, slots / 2, slots - 1].map(slot => h('span', count(slot))))));
}

function list({ nodes, shards }, choices) {
  const connected = new Set(nodes.filter(node => node.isConnected).map(node => node.id));
  const hasProblem = shard => !shard.leader || shard.replicas.some(each => each.fault || !connected.has(each.node) || each.lag > 1000);
  const replica = ({ node, fault, lag }) => fault ? badge(`${node} stopped: ${fault}`, 'bad')
    : connected.has(node) ? h('span.chip', node, lag > 0 && muted(` ${count(lag)} behind`), lag === null && muted(' lag unknown'))
      : badge(`${node} is down`, 'bad');
  const shown = shards.filter(shard => (choices.only !== 'problems' || hasProblem(shard))
    && (!choices.shard || String(shard.id) === choices.shard || shard.leader === choices.shard));
  const actions = shard => {
    const others = shard.replicas.map(each => each.node).filter(node => node !== shard.leader);
    return [
      others.length > 0 && action('Move leader', `Move the leader of shard ${shard.id}`, 'move-leader', { shard: shard.id },
        { field: { name: 'node', label: 'New leader', options: others, value: others[0] } }),
      action('Split', `Split shard ${shard.id}`, 'split', { shard: shard.id }),
    ];
  };
  return card('Shards', {
    hint: plural(shards.length, 'shard'),
    tools: [search('Shard or leader', 'shard'), switcher('Filter', 'only', { all: 'All', problems: 'With problems' })],
  }, table('Shards', [
    { title: 'Shard', sort: shard => shard.id, cell: shard => h('b', shard.id) },
    { title: 'Slots', sort: shard => shard.slots.first, cell: shard => muted(`${shard.slots.first}–${shard.slots.last}`) },
    {
      title: 'Leader', sort: shard => shard.leader,
      cell: ({ leader }) => leader ? [swatch(colorOf(nodes, leader)), leader] : badge('No leader', 'bad'),
    },
    { title: 'Replicas', cell: shard => shard.replicas.map(replica) },
    numeric('Size', shard => shard.bytes, bytes),
    numeric('Reads', shard => shard.readsPerSecond, rate),
    numeric('Writes', shard => shard.writesPerSecond, rate),
    { title: 'Actions', kind: 'actions', cell: actions },
  ], shown, {
    key: shard => shard.id, size: 25,
    none: shards.length > 0 ? 'No shard matches.' : 'This node does not know the shards yet. The overview says why.',
  }));
}

function homes({ nodes }, databases) {
  return card('Databases', { hint: 'A colocated database lives in one shard until that shard splits.' },
    when(databases, all => table('Databases', [
      { title: 'Database', sort: each => each.name, cell: each => h('b', each.name) },
      { title: 'Placement', cell: each => each.isByParent ? 'By parent' : each.isColocated ? 'Colocated' : 'Spread' },
      { title: 'Slots', sort: each => each.home.first, cell: ({ home }) => muted(`${home.first}–${home.last}`) },
      { title: 'Shards', cell: ({ shards }) => shards.length > 8 ? plural(shards.length, 'shard') : shards.join(', ') },
      { title: 'Leaders', cell: each => each.leaders.map(id => h('span.chip', swatch(colorOf(nodes, id)), id)) },
      { title: 'Nodes', cell: each => each.nodes.map(id => h('span.chip', id)) },
    ], all, { key: each => each.name, size: 25 })));
}

export default {
  title: 'Shards',
  icon: 'M4 4h7v7H4zM13 4h7v7h-7zM4 13h7v7H4zM13 13h7v7h-7z',
  questions: () => ({ status: { query: { shards: 1 } }, databases: { every: 5 } }),
  show: ({ status, databases }, choices) => when(status, ({ overview }) =>
    [map(overview, ['load', 'size'].find(by => by === choices.by)), list(overview, choices), homes(overview, databases)]),
};
