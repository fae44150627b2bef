// Line graphs. The plot is an SVG that stretches to its box, and the labels are HTML, so they keep their size.
import { h, redraw } from './dom.js';
import { bytes, clock } from './format.js';
import { swatch } from './widgets.js';

const width = 1000, height = 100;

// The time that the pointer or the arrow keys have picked. All graphs of a page share it.
let picked = null;

function pick(time) {
  if (picked === time) return;
  picked = time;
  redraw();
}

// A line is { label, color, values }, with a value or null for each time.
export function chart({ title, hint, format, times, lines }) {
  const end = times.at(-1) ?? Date.now(), start = Math.min(times[0] ?? end, end - 30000);
  const all = lines.flatMap(line => line.values).filter(value => value !== null);
  const top = ceiling(Math.max(0, ...all), format === bytes);
  const x = time => (time - start) / (end - start) * width, y = value => height - value / top * height;
  const at = times.includes(picked) ? times.indexOf(picked) : times.length - 1;
  const events = {
    onpointermove: ({ clientX, currentTarget }) => {
      const box = currentTarget.getBoundingClientRect(), time = start + (clientX - box.left) / box.width * (end - start);
      pick(times.reduce((best, each) => Math.abs(each - time) < Math.abs(best - time) ? each : best, times[0]));
    },
    onkeydown: event => {
      const now = times.includes(picked) ? times.indexOf(picked) : times.length - 1;
      const next = { ArrowLeft: now - 1, ArrowRight: now + 1, Home: 0, End: times.length - 1 }[event.key];
      if (next === undefined) return;
      event.preventDefault();
      pick(times[next] ?? picked);
    },
    onpointerleave: () => pick(null),
    onblur: () => pick(null),
  };
  return h('figure.card.chart', { key: title },
    h('figcaption', h('h2', title), h('span.muted.small', times.includes(picked) ? `at ${clock(picked)}` : hint)),
    h('div.y', { 'aria-hidden': 'true' }, [top, top / 2, 0].map(value => h('span', all.length > 0 ? format(value) : ''))),
    h('div.plot', { tabindex: 0, role: 'img', 'aria-label': `${title}. The arrow keys pick a time.`, ...events },
      h('svg', { viewBox: `0 0 ${width} ${height}`, preserveAspectRatio: 'none' },
        h('path.grid', { d: [0, height / 2, height].map(level => `M0 ${level}H${width}`).join('') }),
        lines.map(line => {
          const runs = runsOf(line.values.map((value, i) => value === null ? null : [x(times[i]), y(value)]));
          const points = run => run.map(point => point.map(part => part.toFixed(1)).join(' ')).join('L');
          return h('g', { class: line.color },
            lines.length <= 2 && h('path.area', { d: runs.map(run => `M${run[0][0]} ${height}L${points(run)}V${height}z`).join('') }),
            h('path.line', { d: runs.map(run => `M${points(run)}h0`).join('') }));
        }),
        times.includes(picked) && h('path.cursor', { d: `M${x(picked)} 0V${height}` })),
      all.length === 0 && h('p.muted', times.length < 2 ? 'Collecting the first samples …' : 'Nothing was measured in this time.')),
    h('div.x', { 'aria-hidden': 'true' }, [start, (start + end) / 2, end].map(time => h('span', clock(time)))),
    h('ul.legend', lines.map(line => h('li', swatch(line.color), h('span.muted', line.label), h('b', format(line.values[at]))))));
}

// An unknown value interrupts the line.
function runsOf(points) {
  const runs = [[]];
  for (const point of points) point ? runs.at(-1).push(point) : runs.push([]);
  return runs.filter(run => run.length > 0);
}

function ceiling(highest, isBinary) {
  if (highest <= 0) return isBinary ? 1024 : 1;
  const unit = isBinary ? 1024 ** Math.floor(Math.log2(highest) / 10) : 1, power = 10 ** Math.floor(Math.log10(highest / unit));
  return [1, 1.5, 2, 3, 4, 6, 8, 10, 15].find(step => step * power * unit >= highest * 1.02) * power * unit;
}
