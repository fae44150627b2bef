import { h } from './dom.js';
import { dateTime } from './format.js';
import { action } from './dialog.js';
import { badge, card, muted, table, textual, twoLines, when } from './widgets.js';

function applied(setting, nodes) {
  if (setting.revision === 0) return muted('Never changed');
  if (!nodes) return muted('Not known');
  const missing = nodes.filter(node => !(node.settingsRevision >= setting.revision)).map(node => node.id);
  return twoLines(badge(`On ${nodes.length - missing.length} of ${nodes.length} nodes`, missing.length > 0 ? 'warn' : 'good'),
    missing.length > 0 && `Not confirmed by ${missing.join(', ')}`);
}

const actions = ({ name, value, range, isChanged }) => [
  isChanged && action('Reset', `Reset ${name}`, 'reset', { name }),
  action('Change', `Change ${name}`, 'set', { name }, { field: { name: 'value', label: 'New value', value, hint: `Allowed: ${range}` } }),
];

export default {
  title: 'Settings',
  icon: 'M4 7h9M17 7h3M4 17h3M11 17h9M15 5a2 2 0 1 0 0 4 2 2 0 0 0 0-4zM9 15a2 2 0 1 0 0 4 2 2 0 0 0 0-4z',
  questions: () => ({ settings: {}, changes: {} }),
  show: ({ settings, changes, status }) => [
    card('Cluster settings', { hint: 'A changed value applies to all nodes and overrides their configuration.' },
      when(settings, all => table('Settings', [
        { title: 'Setting', kind: 'wide', cell: setting => twoLines(h('b', setting.name), setting.description) },
        { title: 'Value', cell: setting => twoLines(h('code', setting.value), setting.isChanged && `Default: ${setting.default}`) },
        { title: 'Source', cell: setting => setting.isChanged ? badge('Changed', 'info') : muted('Configured or default') },
        { title: 'Applied', cell: setting => applied(setting, status?.value?.overview.nodes) },
        { title: 'Actions', kind: 'actions', cell: actions },
      ], all, { key: setting => setting.name }))),
    card('History', { hint: 'The last 100 changes' }, when(changes, all => table('Changes', [
      { title: 'Time', cell: change => dateTime(change.at) },
      textual('Setting', change => change.name),
      { title: 'From', cell: change => change.oldValue === null ? muted('default') : h('code', change.oldValue) },
      { title: 'To', cell: change => change.newValue === null ? muted('default') : h('code', change.newValue) },
      textual('By', change => change.by, 'wide'),
    ], all, { key: change => change.revision, size: 10, none: 'No setting has been changed.' }))),
  ],
};
