// The frame around the pages. A page is { title, icon, questions(choices), show(answers, choices) }.
import { h, noteFocus, patch, route, redraw } from './dom.js';
import { clock } from './format.js';
import { ask } from './server.js';
import { badge, button, icon, note } from './widgets.js';
import overview from './overview.js';
import nodes from './nodes.js';
import shards from './shards.js';
import metrics from './metrics.js';
import activity from './activity.js';
import data from './data.js';
import backups from './backups.js';
import settings from './settings.js';

const pages = { overview, nodes, shards, metrics, activity, data, backups, settings };
const person = 'M12 4a4 4 0 1 0 0 8 4 4 0 0 0 0-8zM5 20c1-6 13-6 14 0', moon = 'M12 3a9 9 0 1 0 9 9 7 7 0 0 1-9-9z';
const byId = id => document.getElementById(id);
const current = () => Object.hasOwn(pages, route().page) ? route().page : 'overview';
const poll = () => ask({ user: { every: 30 }, status: {}, ...pages[current()].questions(route().choices) });
let isDue = false, lastStatus, shownPage;

function draw() {
  isDue = false;
  const name = current(), page = pages[name], answers = poll(), restoreFocus = noteFocus();
  lastStatus = answers.status ?? lastStatus;
  drawHeader(lastStatus, answers.user?.value);
  document.title = `${page.title} · ShardForge`;
  patch(byId('pages'), Object.entries(pages).map(([id, each]) =>
    h('a', { href: `#${id}`, 'aria-current': id === name && 'page' }, icon(each.icon), h('span', each.title))));
  const lost = Object.values(answers).find(answer => answer?.lost && answer.at);
  patch(byId('page'),
    lost && h('div', { key: 'lost', role: 'alert' },
      note(`${lost.lost} The page shows the state at ${clock(lost.at)}.`, 'bad')),
    h('div.page', { key: name, class: lost && 'stale' }, h('h1', page.title), page.show(answers, route().choices)));
  restoreFocus();
  if (shownPage !== name) scrollTo(0, 0);
  shownPage = name;
}

function drawHeader(status, user) {
  const cluster = status?.value?.overview, isSilent = status && (status.lost || !cluster);
  patch(byId('cluster'), cluster?.cluster);
  patch(byId('summary'), isSilent ? 'Unknown' : cluster?.health ?? 'Asking the node …');
  byId('summary').className = `badge ${isSilent ? 'bad' : { Healthy: 'good', Degraded: 'warn', Unhealthy: 'bad' }[cluster?.health] ?? ''}`;
  patch(byId('who'),
    cluster && h('span.muted.optional', `Seen from ${cluster.node}`),
    user && [!user.allowActions && badge('Read-only'), h('span.optional.user', icon(person), user.name)],
    button(icon(moon), switchTheme, { key: 'theme', class: 'round', 'aria-label': 'Switch light and dark' }));
}

// The theme follows the system until the user switches it. A browser may refuse storage, and the choice then lasts until a reload.
function switchTheme() {
  const { dataset } = document.documentElement;
  const isDark = dataset.theme ? dataset.theme === 'dark' : matchMedia('(prefers-color-scheme: dark)').matches;
  dataset.theme = isDark ? 'light' : 'dark';
  try { localStorage.setItem('shardforge-theme', dataset.theme); } catch { /* See above. */ }
}

try { document.documentElement.dataset.theme = localStorage.getItem('shardforge-theme') ?? ''; } catch { /* See above. */ }
byId('skip').onclick = () => byId('page').focus();
addEventListener('hashchange', redraw);
addEventListener('redraw', () => {
  if (!isDue) requestAnimationFrame(draw);
  isDue = true;
});
setInterval(poll, 500);
draw();
