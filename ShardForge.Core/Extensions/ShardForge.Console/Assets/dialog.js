// An action is previewed (a dry run) in a modal dialog, and runs only after the user has confirmed what the preview says.
import { h, noteFocus, patch } from './dom.js';
import { post, refresh, user } from './server.js';
import { button, note } from './widgets.js';

const dialog = document.getElementById('dialog');
let latest = 0;

// A button can take the place of another, so the second half of a double click, or a key that is held down, must not press it.
dialog.addEventListener('click', event => {
  if (event.detail < 2 || !event.target.closest('button')) return;
  event.preventDefault();
  event.stopPropagation();
}, true);
dialog.addEventListener('keydown', event => { if (event.repeat && event.key === 'Enter') event.preventDefault(); });

// Returns the action's button, or null in a read-only console. The options are { isDangerous, warning, field }, where `field` is
// { name, label, value, hint, options } for an action that needs one more argument.
export const action = (label, title, name, request, options = {}) => user().allowActions
  ? button(label, () => begin(title, label, name, request, options),
    { key: name, 'aria-label': title, class: options.isDangerous && 'danger' })
  : null;

function begin(title, label, name, request, { field, isDangerous, warning }) {
  let value = field?.value, typing;
  const send = isConfirmed => post(`actions/${name}`, { ...request, ...field && { [field.name]: value }, isConfirmed });
  const input = field && (isLocked => h('label.field', field.label,
    h(field.options ? 'select' : 'input', { value: field.value, disabled: isLocked, spellcheck: 'false', oninput: edit },
      field.options?.map(option => h('option', { value: option }, option))),
    field.hint && h('span.muted.small', field.hint)));
  const draw = (message, confirm, isLocked) => show(title, [input?.(isLocked), h('div', { key: 'text', role: 'status' }, message)],
    !isLocked && { label, confirm, isDangerous });

  function edit({ target }) {
    value = target.value;
    const own = ++latest;
    draw(note('Checking …', ''));
    clearTimeout(typing);
    typing = setTimeout(() => own === latest && preview(), 250);
  }

  async function preview() {
    const own = ++latest;
    draw(note('Checking …', ''));
    const { value: effect, error } = await send(false);
    if (own !== latest) return;
    if (!effect?.isPossible) return draw(note(error ?? effect.text, 'bad'));
    const moves = effect.moves.map(({ shard, from, to }) => `shard ${shard}: ${from ?? 'new replica'} → ${to ?? 'removed'}`);
    draw([note([effect.text, warning && ` ${warning}`], 'info'), moves.length > 0 && h('pre', { tabindex: 0 }, moves.join('\n'))], run);
  }

  async function run() {
    const own = ++latest;
    draw(note('Working … Closing this window does not stop the action.', ''), null, true);
    const { value: effect, error } = await send(true);
    refresh();
    if (own === latest) draw(note(error ?? effect.text, effect?.isDone ? 'good' : 'bad'), null, true);
  }

  preview();
}

export function confirm(title, content, label, run) {
  latest++;
  show(title, content, { label, isDangerous: true, confirm: () => { close(); run(); } });
}

function close() {
  latest++;
  dialog.close();
}

function show(title, content, choice) {
  if (!dialog.open) {
    const restoreFocus = noteFocus();
    dialog.replaceChildren();
    dialog.onclose = () => {
      if (dialog.open) return;
      if (dialog.contains(document.activeElement)) document.activeElement.blur();
      restoreFocus();
    };
  }
  dialog.oncancel = () => { latest++; };
  patch(dialog, h('form', { onsubmit: event => { event.preventDefault(); if (choice?.confirm) choice.confirm(); } },
    h('h2', { id: 'dialog-title' }, title), content,
    h('div.buttons', { key: 'buttons' }, button(choice ? 'Cancel' : 'Close', close),
      choice && h('button.primary', { class: choice.isDangerous && 'danger', disabled: !choice.confirm }, choice.label))));
  if (!dialog.open) dialog.showModal();
  else if (!choice) dialog.querySelector('.buttons button').focus();
}
