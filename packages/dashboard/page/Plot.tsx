/**
 * A line chart of the last two minutes, for `Past.tsx`. It wraps the library uPlot, which draws on a canvas.
 * All such plots share their cursor, so the mouse points at the same moment in each of them.
 */
import { useEffect, useRef } from "preact/hooks"
import UPlot from "uplot"
import { windowMillis } from "./frames.ts"

export interface PlotProps {
  /**
   * The times, followed by one or two series of values. A time is in seconds relative to now, so it is
   * negative or 0. The first series is drawn as a strong line, and the second as a thin one.
   */
  readonly data: UPlot.AlignedData
  /** The label for screen readers. */
  readonly name: string
  /** Formats a label of the value axis. */
  readonly format: (value: number) => string
  /** Whether the value axis is logarithmic. */
  readonly isLog?: boolean
  /** Called with the index of the data point under the mouse, or with `undefined` if there is none. */
  readonly onHover: (index: number | undefined) => void
}

const height = 126
/**
 * The width in pixels of the value axis, at the right of the plot. `look.css` gives the ribbon and the marks
 * of `Past.tsx` the same margin, so that they line up with the plot.
 */
const axisWidth = 58

/**
 * Returns a function that reads the colour in a CSS variable. uPlot calls it when it draws, so the plot
 * follows the light or dark theme. `look.css` registers these variables with `@property`. Otherwise the
 * browser would return their unevaluated expression, which a canvas cannot use.
 */
const themeColour = (name: string) => (): string =>
  getComputedStyle(document.documentElement).getPropertyValue(name)

// These are values of uPlot's const enums, which have no names at run time.
const logarithmicScale = 3
const rightSide = 1

/** The values at which a logarithmic axis may have a label. */
const powersOfTen = [0.1, 1, 10, 100, 1_000, 10_000]

const optionsOf = ({ data, format, isLog = false, onHover }: PlotProps, width: number): UPlot.Options => ({
  width,
  height,
  padding: [8, 0, 4, 0],
  legend: { show: false },
  cursor: { y: false, drag: { x: false, y: false }, sync: { key: "past" }, points: { show: false } },
  scales: {
    x: { time: false, range: [-windowMillis / 1000, 0] },
    // `low` and `high` are the extremes of the data. Despite their type, they are `null` if there is no data.
    // Both ranges leave some room above `high`, and have a minimum extent.
    y: isLog
      ? {
          distr: logarithmicScale,
          range: (_plot, low, high) => [Math.min(low || 1, 0.5), Math.max(high * 1.5, 10)]
        }
      : { range: (_plot, _low, high) => [0, Math.max(1, high * 1.15)] }
  },
  axes: [
    // The time axis is hidden.
    { show: false },
    {
      side: rightSide,
      size: axisWidth,
      space: 34,
      ...(isLog
        ? {
            splits: (_plot, _axis, low, high) => powersOfTen.filter((value) => value >= low && value <= high)
          }
        : {}),
      font: '12px "B612", sans-serif',
      stroke: themeColour("--soft"),
      grid: { stroke: themeColour("--rule"), width: 1 },
      ticks: { show: false },
      values: (_plot, splits) => splits.map((value) => (value === null ? "" : format(value)))
    }
  ],
  series: [
    // To uPlot, the times are the first series.
    {},
    {
      stroke: themeColour("--ink"),
      width: 2,
      points: { show: false },
      ...(isLog ? {} : { fill: themeColour("--faint") })
    },
    ...(data.length > 2 ? [{ stroke: themeColour("--soft"), width: 1.25, points: { show: false } }] : [])
  ],
  hooks: { setCursor: [({ cursor }) => onHover(cursor.idx ?? undefined)] }
})

/**
 * The uPlot instance is created once, from the props of the first render. After that it follows only `data`
 * and the width of its container, so `format`, `isLog`, `onHover` and the number of series must not change.
 */
export const Plot = (props: PlotProps) => {
  const container = useRef<HTMLDivElement>(null)
  const plot = useRef<UPlot>(undefined)
  useEffect(() => {
    const element = container.current!
    const created = new UPlot(optionsOf(props, element.clientWidth), props.data, element)
    plot.current = created
    const observer = new ResizeObserver(() => created.setSize({ width: element.clientWidth, height }))
    observer.observe(element)
    return () => {
      observer.disconnect()
      created.destroy()
    }
  }, [])
  useEffect(() => plot.current?.setData(props.data), [props.data])
  return <div class="plot" ref={container} role="img" aria-label={props.name} />
}
