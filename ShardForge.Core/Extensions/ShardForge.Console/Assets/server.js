// Talks to the node. An answer is { value } or { error }; one that the node could not refresh also has `lost`.
import { redraw } from './dom.js';

const root = new URL('.', import.meta.url);
const answers = new Map();

// Keeps the answers to these questions fresh, and forgets all others. A question is { name, query, every }, with `every` in seconds.
export function ask(questions) {
  const wanted = new Set(), result = {};
  for (const [key, question] of Object.entries(questions)) {
    if (!question) continue;
    const address = `api/${question.name ?? key}?${new URLSearchParams(question.query)}`;
    if (!answers.has(address)) answers.set(address, { due: 0 });
    wanted.add(address);
    const entry = answers.get(address);
    if (!entry.isLoading && entry.due <= performance.now() && !document.hidden) load(address, entry, question.every ?? 2);
    result[key] = entry.answer;
  }
  for (const address of answers.keys()) if (!wanted.has(address)) answers.delete(address);
  return result;
}

async function load(address, entry, every) {
  entry.isLoading = true;
  entry.due = Infinity;
  try {
    entry.answer = { ...await send(address, { signal: AbortSignal.timeout(20000) }), at: Date.now() };
  } catch (error) {
    const lost = error.isRefusal ? error.message : `This node does not answer (${error.message}). Try another node.`;
    entry.answer = { ...entry.answer ?? { error: lost }, lost };
  }
  entry.isLoading = false;
  if (entry.due === Infinity) entry.due = performance.now() + 1000 * ('value' in entry.answer && !entry.answer.lost ? every : 2);
  redraw();
}

export function refresh() {
  for (const entry of answers.values()) entry.due = 0;
  redraw();
}

export const user = () => answers.get('api/user?')?.answer?.value ?? {};

export async function post(address, body, signal) {
  try {
    const headers = { 'Content-Type': 'application/json', 'X-ShardForge-Token': user().token };
    return await send(address, { method: 'POST', headers, body: JSON.stringify(body), signal });
  } catch (error) {
    return { error: error.isRefusal ? error.message : `The node did not answer (${error.message}). It may still have done this.` };
  }
}

async function send(address, options) {
  const response = await fetch(new URL(address, root), { cache: 'no-store', redirect: 'manual', ...options });
  if (response.ok) return response.json();

  // The console itself never redirects. The application's authentication does, to its sign-in page.
  if (response.type === 'opaqueredirect' || response.status === 401) {
    throw Object.assign(new Error('You are no longer signed in, or no longer admitted. Reload the page to sign in.'), { isRefusal: true });
  }
  const text = response.headers.get('Content-Type')?.startsWith('text/plain') && await response.text();
  throw Object.assign(new Error(text || `The answer had the HTTP status ${response.status}.`), { isRefusal: response.status < 500 });
}
