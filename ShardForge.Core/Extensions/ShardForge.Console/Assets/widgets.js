import { h, link, route, choose, redraw } from './dom.js';
import { count, percent } from './format.js';

export const icon = path => h('svg.icon', { viewBox: '0 0 24 24', 'aria-hidden': 'true' }, h('path', { d: path }));
export const badge = (text, tone) => h('span.badge', { class: tone }, text);
export const muted = text => h('span.muted', text);
export const empty = text => h('p.empty', text);
export const note = (text, tone = 'warn') => h('p.note', { class: tone }, text);
export const withCode = text => text.split(/`([^`]+)`/).map((part, i) => i % 2 ? h('code', part) : part);
export const twoLines = (first, second) => [h('div', first), second && h('div.muted.small', second)];
export const button = (text, onclick, attributes) => h('button', { type: 'button', onclick, ...attributes }, text);

// The nodes keep 2,048 characters of a statement, or one less if that would split a character.
export const sql = text => h('code.sql', { tabindex: 0 }, text, text.length >= 2047 && muted('… [cut after 2048 characters]'));

export const card = (title, { hint, tools } = {}, ...content) => h('section.card', { key: title, 'aria-label': title },
  h('div.card-head', h('div', h('h2', title), hint && h('p.muted', hint)), tools && h('div.tools', tools)), content);

export const stat = (label, value, detail, tone) =>
  h('div.stat', h('div.label', label), h('div.value', { class: tone }, value), h('div.muted.small', detail));

export const facts = pairs => h('dl.facts', pairs.filter(Boolean).map(([name, value]) => h('div', h('dt', name), h('dd', value))));

export const meter = (share, tone) => h('svg.meter', { class: tone, role: 'img', 'aria-label': percent(share) },
  h('rect.track', { width: '100%', height: '100%' }),
  h('rect', { width: `${Math.max(0, Math.min(1, share || 0)) * 100}%`, height: '100%' }));

// Shows an answer, or says that it is still on its way or cannot be had. It never shows an empty list in their place.
export function when(answer, show) {
  if (!answer) return h('p.empty', { 'aria-busy': 'true' }, 'Loading …');
  if ('error' in answer) return note(`This is not known. ${answer.error}`);
  return [answer.value.warnings?.length > 0 && note(answer.value.warnings.join(' ')), show(answer.value)];
}

// Links that set one choice of the page. The first is the default. Tabs drop the page's other choices, except those in `kept`.
function chooser(kind, label, name, options, kept) {
  const chosen = route().choices[name], current = Object.hasOwn(options, chosen) ? chosen : Object.keys(options)[0];
  return h(`nav.${kind}`, { 'aria-label': label }, Object.entries(options).map(([value, text]) =>
    h('a', { href: link({ ...kept, [name]: value }), 'aria-current': value === current && 'true' }, text)));
}

export const tabs = (options, kept) => chooser('tabs', 'Views', 'tab', options, kept);
export const switcher = (label, name, options) => chooser('switch', label, name, options, route().choices);

let typing;

export const search = (label, name, resets) => h('input', {
  type: 'search', key: name, placeholder: label, 'aria-label': label, value: route().choices[name] ?? '', spellcheck: 'false',
  oninput: ({ target }) => {
    clearTimeout(typing);
    const { value } = target;
    typing = setTimeout(() => target.isConnected && choose({ ...resets, [name]: value }), 200);
  },
});

export const pager = (skip, size, total, move) => total > size && h('div.pager',
  muted(`${count(skip + 1)}–${count(Math.min(total, skip + size))} of ${count(total)}`),
  button('Previous', () => move(Math.max(0, skip - size)), { disabled: skip === 0 }),
  button('Next', () => move(skip + size), { disabled: skip + size >= total }));

const views = new Map();

// A column is { title, cell, sort, kind }: `sort` returns the value to order by, and `kind` is the cells' class, such as num or wide.
// On a narrow screen each row becomes a block with labels, unless the table `isGrid`.
export function table(name, columns, rows, { key, none = 'None.', size = 50, sortedBy, isGrid } = {}) {
  if (rows.length === 0) return empty(none);
  if (!views.has(name)) views.set(name, { skip: 0, by: sortedBy, isDescending: Boolean(sortedBy) });
  const view = views.get(name), shown = columns.filter(Boolean), order = shown.find(column => column.title === view.by)?.sort;
  const change = changes => { Object.assign(view, changes); redraw(); };
  const sorted = order ? rows.toSorted((a, b) => compare(order(a), order(b)) * (view.isDescending ? -1 : 1)) : rows;
  const skip = view.skip < rows.length ? view.skip : 0;
  const head = ({ title, sort, kind }) => h('th',
    { scope: 'col', class: kind, 'aria-sort': sort && title === view.by && (view.isDescending ? 'descending' : 'ascending') },
    sort ? button(title, () => change({ by: title, isDescending: title === view.by ? !view.isDescending : kind === 'num', skip: 0 }))
      : kind === 'actions' ? h('span.hidden', title) : title);
  return [
    h('div.scroll', { tabindex: 0, role: 'group', 'aria-label': name }, h('table', { class: !isGrid && 'stacks' },
      h('thead', h('tr', shown.map(head))),
      h('tbody', sorted.slice(skip, skip + size).map(row =>
        h('tr', { key: key?.(row) },
          shown.map(({ title, kind, cell }) => h('td', { class: kind, 'data-label': !isGrid && title }, [cell(row)]))))))),
    pager(skip, size, rows.length, next => change({ skip: next })),
  ];
}

const compare = (a, b) => typeof a === 'string' || typeof b === 'string'
  ? (a ?? '').localeCompare(b ?? '', 'en', { numeric: true }) : (a ?? -1) - (b ?? -1);

export const numeric = (title, valueOf, format = count) => ({ title, kind: 'num', sort: valueOf, cell: row => format(valueOf(row)) });
export const textual = (title, valueOf, kind) => ({ title, kind, sort: valueOf, cell: row => valueOf(row) ?? '–' });

// A node has the same colour on every page.
export const colorOf = (nodes, id) => `c${Math.max(0, nodes.findIndex(node => node.id === id)) % 10}`;
export const swatch = color => h('i.swatch', { class: color });
