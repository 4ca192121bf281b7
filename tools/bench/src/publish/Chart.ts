/**
 * Draws the bar charts of the documentation as SVG, with Vega-Lite. `Published.ts` supplies their contents.
 *
 * A chart has no background, and its colors have a contrast of at least 3:1 to both white and GitHub's dark
 * background, so one file serves both themes.
 */
import * as Vega from "vega"
import * as VegaLite from "vega-lite"

/** The color of all text, axes and grid lines. */
const gray = "#768390"
const seriesColors = ["#2f81f7", "#d1690f", "#2da44e", "#a371f7"]

/** One bar of a chart. */
export interface Point {
  /** The group of bars on the x axis, such as the number of callers. */
  readonly category: string | number
  /** The color of the bar and its entry in the legend, such as "etcd". */
  readonly series: string
  readonly value: number
}

export interface Chart {
  readonly title: string
  readonly subtitle: string
  /** The title of the x axis. */
  readonly categoryTitle: string
  /** The title of the y axis. */
  readonly valueTitle: string
  /** Categories and series are shown in the order of their first points. */
  readonly points: ReadonlyArray<Point>
}

const formatValue = (value: number): string =>
  value.toLocaleString("en-US", { maximumFractionDigits: value < 10 ? 1 : 0 })

/**
 * Describes the chart to Vega-Lite in two layers: the grouped bars, and the value above each bar. `sort:
 * null` keeps the order of the points, which Vega-Lite would otherwise sort by category and series.
 */
const toSpec = ({ categoryTitle, points, subtitle, title, valueTitle }: Chart): VegaLite.TopLevelSpec => ({
  title: { text: title, subtitle },
  width: 560,
  height: 220,
  background: "transparent",
  data: { values: points.map((point) => ({ ...point, label: formatValue(point.value) })) },
  encoding: {
    x: { field: "category", type: "nominal", sort: null, title: categoryTitle },
    xOffset: { field: "series", sort: null },
    y: { field: "value", type: "quantitative", title: valueTitle }
  },
  layer: [
    { mark: "bar", encoding: { color: { field: "series", sort: null, title: null } } },
    { mark: { type: "text", dy: -7, color: gray }, encoding: { text: { field: "label" } } }
  ],
  config: {
    font: "Helvetica, Arial, sans-serif",
    range: { category: seriesColors },
    view: { stroke: null },
    title: { anchor: "start", color: gray, subtitleColor: gray, fontSize: 15, offset: 14 },
    legend: { orient: "bottom", labelLimit: 0, labelColor: gray, labelFontSize: 12 },
    axis: {
      domainColor: gray,
      gridColor: gray,
      gridOpacity: 0.2,
      labelAngle: 0,
      labelColor: gray,
      labelFontSize: 12,
      labelPadding: 6,
      tickCount: 5,
      ticks: false,
      titleColor: gray,
      titleFontSize: 12,
      titleFontWeight: "normal"
    }
  }
})

export const toSvg = async (chart: Chart): Promise<string> => {
  const vegaSpec = VegaLite.compile(toSpec(chart)).spec
  const view = new Vega.View(Vega.parse(vegaSpec), { renderer: "none" })
  return `${await view.toSVG()}\n`
}
