// The named graphs of the API. uPlot is loaded with the first one that has data.
import { number, size } from "./format.js";
import { PERIODS } from "./forms.js";
import { param, setParams, watch } from "./state.js";
import { card, empty, html, note, shown } from "./ui.js";

/** These colours are visible on a light and on a dark background. */
const COLOURS = ["#3b82e6", "#d9771a", "#1a9e77", "#c95bb0", "#8b72e8", "#dc5555"];
/** @type {Record<string, (value: number) => string>} */
const UNITS = {
  percent: (value) => `${number(value)} %`,
  bytes: size,
  "bytes-per-second": (value) => `${size(value)}/s`,
  "per-second": (value) => `${number(value)}/s`,
  seconds: (value) => (value < 1 ? `${number(value * 1000)} ms` : `${number(value)} s`),
  celsius: (value) => `${number(value)} °C`,
};
const HOUR = new Intl.DateTimeFormat(undefined, { timeStyle: "short" });
const DAY = new Intl.DateTimeFormat(undefined, { month: "short", day: "numeric" });
/** Steps of an axis that are round in KiB, MiB and so on. */
const BINARY = Array.from({ length: 56 }, (_, power) => 2 ** power);

/** @param {Graph} graph @param {HTMLElement} element @returns {import("uplot").Options} */
function settings({ unit, series }, element) {
  const format = UNITS[unit] ?? number;
  const axis = {
    stroke: () => getComputedStyle(element).color,
    grid: { stroke: "#8882", width: 1 },
    ticks: { show: false },
  };
  /** @type {import("uplot").Series[]} */
  const lines = series.map(({ name }, index) => ({
    label: name,
    stroke: COLOURS[index % COLOURS.length],
    fill: series.length < 3 ? `${COLOURS[index]}18` : undefined,
    dash: index < COLOURS.length ? undefined : [6, 4],
    width: 1.5,
    value: (plot, value, line, at) => {
      const shown = at === null ? [...plot.data[line]].findLast((it) => it !== null) : value;
      return shown == null ? "–" : format(shown);
    },
  }));
  const steps = unit.startsWith("bytes") ? { incrs: BINARY } : {};
  return {
    width: element.clientWidth,
    height: 170,
    series: [{ value: (_, time) => (time ? new Date(time * 1000).toLocaleString() : "latest") }, ...lines],
    scales: { y: { range: (_plot, _least, most) => [0, most * 1.1 || 1] } },
    axes: [
      {
        ...axis,
        space: 70,
        size: 28,
        gap: 8,
        values: (_plot, ticks, _axis, _space, step) =>
          ticks.map((it) => (step < 86_400 ? HOUR : DAY).format(it * 1000)),
      },
      { ...axis, ...steps, size: 72, space: 24, values: (_, ticks) => ticks.map(format) },
    ],
  };
}

class Plot extends HTMLElement {
  /** @type {Graph | undefined} */ #graph;
  /** @type {import("uplot") | undefined} */ #plot;
  #observer = new ResizeObserver(() => this.#plot?.setSize({ width: this.clientWidth, height: 170 }));

  /** @param {Graph} graph */
  set graph(graph) {
    if (graph === this.#graph) return;
    this.#graph = graph;
    import("./vendor/uplot.js").then(({ default: uPlot }) => {
      if (!this.isConnected) return;
      this.#plot?.destroy();
      this.#plot = new uPlot(settings(graph, this), [graph.times, ...graph.series.map((it) => it.values)], this);
      this.#observer.observe(this);
    });
  }

  connectedCallback() {
    // A canvas does not follow the colour scheme. The style sheet turns a change of the colour into this event.
    this.ontransitionend = () => this.#plot?.redraw(false);
  }

  disconnectedCallback() {
    this.#observer.disconnect();
    this.#plot?.destroy();
  }
}

customElements.define("trilith-plot", Plot);
document.head.append(
  Object.assign(document.createElement("link"), { rel: "stylesheet", href: "/web/vendor/uplot.css" }),
);

/** @param {Graph} graph */
function figure(graph) {
  const hasData = graph.series.some((it) => it.values.some((value) => value !== null));
  return html`<h3>${graph.title.replace(/ of (VMs|nodes)$/, "")}</h3>
    ${hasData ? html`<trilith-plot .graph=${graph}></trilith-plot>` : empty("No measurements in this period.")}`;
}

/** A card with graphs and the choice of their period. @param {string[]} names @param {string} [of] */
export function graphs(names, of) {
  const chosen = param("range") || "1h";
  const answers = names.map((name) => watch("/v1/graphs/{name}", { name, of, range: PERIODS[chosen] }, 30));
  const ranges = ["15m", "1h", "1d", "7d", "30d"].map(
    (range) => html`<button aria-pressed=${range === chosen} @click=${() => setParams({ range })}>${range}</button>`,
  );
  if (answers.every((it) => it.error && !it.data))
    return card("Graphs", note(`Not available: ${answers[0].error}`), ranges);
  return card(
    "Graphs",
    html`<div class="columns">${answers.map((it) => html`<div>${shown(it, figure)}</div>`)}</div>`,
    ranges,
  );
}
