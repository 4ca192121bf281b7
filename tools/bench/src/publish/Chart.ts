/**
 * Measurements as SVG, drawn by Vega-Lite. A chart has no background, and its colors have a contrast of at
 * least 3:1 to both white and GitHub's dark background, so one file serves both themes.
 */
import * as Vega from "vega"
import * as VegaLite from "vega-lite"

const ink = "#768390"
const colors = ["#2f81f7", "#d1690f", "#2da44e", "#a371f7"]

/** One figure. */
export interface Point {
  readonly category: string | number
  readonly series: string
  readonly value: number
}

export interface Chart {
  readonly title: string
  readonly subtitle: string
  readonly categoryTitle: string
  readonly valueTitle: string
  /** Categories and series are shown in the order of their first points. */
  readonly points: ReadonlyArray<Point>
}

const labelOf = (value: number): string =>
  value.toLocaleString("en-US", { maximumFractionDigits: value < 10 ? 1 : 0 })

/** Grouped bars, each with its value. */
const specOf = ({ categoryTitle, points, subtitle, title, valueTitle }: Chart): VegaLite.TopLevelSpec => ({
  title: { text: title, subtitle },
  width: 560,
  height: 220,
  background: "transparent",
  data: { values: points.map((point) => ({ ...point, label: labelOf(point.value) })) },
  encoding: {
    x: { field: "category", type: "nominal", sort: null, title: categoryTitle },
    xOffset: { field: "series", sort: null },
    y: { field: "value", type: "quantitative", title: valueTitle }
  },
  layer: [
    { mark: "bar", encoding: { color: { field: "series", sort: null, title: null } } },
    { mark: { type: "text", dy: -7, color: ink }, encoding: { text: { field: "label" } } }
  ],
  config: {
    font: "Helvetica, Arial, sans-serif",
    range: { category: colors },
    view: { stroke: null },
    title: { anchor: "start", color: ink, subtitleColor: ink, fontSize: 15, offset: 14 },
    legend: { orient: "bottom", labelLimit: 0, labelColor: ink, labelFontSize: 12 },
    axis: {
      domainColor: ink,
      gridColor: ink,
      gridOpacity: 0.2,
      labelAngle: 0,
      labelColor: ink,
      labelFontSize: 12,
      labelPadding: 6,
      tickCount: 5,
      ticks: false,
      titleColor: ink,
      titleFontSize: 12,
      titleFontWeight: "normal"
    }
  }
})

export const toSvg = async (chart: Chart): Promise<string> => {
  const view = new Vega.View(Vega.parse(VegaLite.compile(specOf(chart)).spec), { renderer: "none" })
  return `${await view.toSVG()}\n`
}
