// Builds and updates the page. Strings always become text nodes, so a name with markup in it stays text.
const svgTags = new Set(['svg', 'g', 'path', 'rect']);

// h('a.plain', { href: '#nodes', onclick: … }, 'Nodes'). The attributes are optional. Children that are null or false are left out.
export function h(selector, ...children) {
  const [tag, ...classes] = selector.split('.');
  const element = svgTags.has(tag) ? document.createElementNS('http://www.w3.org/2000/svg', tag) : document.createElement(tag);
  const attributes = children[0]?.constructor === Object ? children.shift() : {};
  element.handlers = {};
  for (const [name, value] of Object.entries({ ...attributes, class: [...classes, attributes.class].filter(Boolean).join(' ') || null })) {
    if (name.startsWith('on')) element[name] = element.handlers[name] = value;
    else if (isShown(value)) element.setAttribute(name === 'key' ? 'data-key' : name, value === true ? '' : value);
  }
  element.append(...nodesOf(children));
  return element;
}

const isShown = value => value !== null && value !== undefined && value !== false;
const nodesOf = children => children.flat(Infinity).filter(isShown).map(child => child instanceof Node ? child : new Text(child));
const keyOf = node => `${node.nodeName} ${node.dataset?.key ?? ''}`;

// Changes only what differs, so that a refresh keeps the focus, the selection, scroll positions and what the user has typed.
export function patch(parent, ...children) {
  let old = parent.firstChild;
  const keyed = new Map([...parent.children].filter(child => child.dataset.key !== undefined).map(child => [keyOf(child), child]));
  const wanted = nodesOf(children), keys = new Set(wanted.map(keyOf));
  const drop = () => { const next = old.nextSibling; old.remove(); old = next; };
  for (const next of wanted) {
    while (old && !keys.has(keyOf(old))) drop();
    const match = old && keyOf(old) === keyOf(next) ? old : keyed.get(keyOf(next));
    keyed.delete(keyOf(next));
    if (match && match === old) old = old.nextSibling;
    else parent.insertBefore(match ?? next, old);
    if (match) update(match, next);
  }
  while (old) drop();
}

function update(old, next) {
  if (next instanceof Text) {
    if (old.data !== next.data) old.data = next.data;
    return;
  }
  const chosen = next.querySelector(':scope > option[selected]')?.value;
  for (const name of old.getAttributeNames()) if (!next.hasAttribute(name)) old.removeAttribute(name);
  for (const { name, value } of next.attributes) if (old.getAttribute(name) !== value) old.setAttribute(name, value);
  for (const name of Object.keys({ ...old.handlers, ...next.handlers })) old[name] = next.handlers[name] ?? null;
  old.handlers = next.handlers;
  if (old.type === 'search' && old !== document.activeElement) old.value = next.value;
  patch(old, [...next.childNodes]);
  if (chosen !== undefined && old.value !== chosen) old.value = chosen;
}

// Returns a function that gives the focus back to the element that has it now, or to the nearest part of the page that is still there.
export function noteFocus() {
  const places = [];
  for (let each = document.activeElement; each; each = each.parentElement?.closest('[tabindex]')) places.push(each);
  return () => document.activeElement === document.body && places.find(each => each.isConnected)?.focus({ preventScroll: true });
}

export const redraw = () => dispatchEvent(new Event('redraw'));

// The address holds the page and its choices, such as #data?tab=keys&prefix=user.
export function route() {
  const [page, query] = location.hash.slice(1).split('?');
  return { page, choices: Object.fromEntries(new URLSearchParams(query)) };
}

export function link(choices, page = route().page) {
  const query = new URLSearchParams(Object.entries(choices).filter(([, value]) => isShown(value) && value !== '')).toString();
  return `#${page}${query && '?'}${query}`;
}

// Changes some choices without adding to the browser's history.
export const choose = changes => location.replace(link({ ...route().choices, ...changes }));
