// Every function shows a value that is not known as a dash, and never as zero.
const known = format => value => value === null || value === undefined || Number.isNaN(value) ? '–' : format(value);
const english = options => new Intl.NumberFormat('en', options).format;
const whole = english({ maximumFractionDigits: 0 }), threeDigits = english({ maximumSignificantDigits: 3 });
const short = value => (value >= 100 ? whole : threeDigits)(value);

export const count = known(whole);
export const number = known(english({ notation: 'compact', maximumSignificantDigits: 3 }));
export const rate = known(value => `${number(value)}/s`);
export const percent = known(share => `${(share * 100).toFixed(share > 0 && share < 0.01 ? 1 : 0)}%`);
export const plural = (value, one, many = `${one}s`) => `${count(value)} ${value === 1 ? one : many}`;

export const bytes = known(value => {
  const unit = Math.min(5, Math.floor(Math.log2(Math.max(1, value)) / 10));
  return `${short(value / 1024 ** unit)} ${['B', 'KiB', 'MiB', 'GiB', 'TiB', 'PiB'][unit]}`;
});

export const seconds = known(value => {
  if (value === 0) return '0';
  if (value < 1e-3) return `${short(value * 1e6)} µs`;
  return value < 1 ? `${short(value * 1e3)} ms` : value < 60 ? `${short(value)} s` : duration(value);
});

export const milliseconds = known(value => seconds(value / 1000));

export const duration = known(value => {
  const parts = [[value / 86400, 'd'], [value / 3600 % 24, 'h'], [value / 60 % 60, 'min'], [value % 60, 's']]
    .map(([amount, unit]) => [Math.floor(amount), unit]);
  const first = parts.findIndex(([amount]) => amount > 0);
  return first < 0 ? '0 s' : parts.slice(first, first + 2).filter(([amount]) => amount > 0).map(part => part.join(' ')).join(' ');
});

// Converts .NET's [days.]hours:minutes:seconds to seconds.
export function timeSpan(text) {
  const parts = /^(?:(\d+)\.)?(\d+):(\d+):([\d.]+)$/.exec(text ?? '');
  return parts && (parts[1] ?? 0) * 86400 + parts[2] * 3600 + parts[3] * 60 + Number(parts[4]);
}

export const age = time => time ? Math.max(0, (Date.now() - new Date(time)) / 1000) : null;
export const ago = known(time => `${duration(age(time))} ago`);

// Swedish has the format of ISO 8601: 2026-05-04 10:00:00, in the browser's time zone.
export const dateTime = known(time => new Date(time).toLocaleString('sv'));
export const clock = known(time => new Date(time).toLocaleTimeString('sv'));
export const sum = values => values.some(value => typeof value === 'number') ? values.reduce((all, value) => all + (value ?? 0), 0) : null;
