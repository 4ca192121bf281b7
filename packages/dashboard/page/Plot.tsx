/** A plot of the last two minutes. */
import { useEffect, useRef } from "preact/hooks"
import UPlot from "uplot"
import { windowMillis } from "./frames.ts"

export interface PlotProps {
  /** Seconds, of which the current is 0, and one or two series of values. The first one is drawn on top. */
  readonly data: UPlot.AlignedData
  readonly name: string
  readonly format: (value: number) => string
  readonly isLog?: boolean
  /** Called with the position of the values under the mouse. */
  readonly onChoose: (index: number | undefined) => void
}

const height = 126
/** The space for the values of the axis. `look.css` has the same. */
const axisWidth = 58

/**
 * A colour of the look, which depends on the theme. `look.css` registers it, so that the browser returns a
 * colour and not an expression.
 */
const colour = (name: string) => (): string =>
  getComputedStyle(document.documentElement).getPropertyValue(name)

// The values of uPlot's enums.
const logarithmic = 3
const right = 1

const decades = [0.1, 1, 10, 100, 1_000, 10_000]

/** Without values, their lowest and highest are `null`. */
const optionsOf = ({ data, format, isLog = false, onChoose }: PlotProps, width: number): UPlot.Options => ({
  width,
  height,
  padding: [8, 0, 4, 0],
  legend: { show: false },
  cursor: { y: false, drag: { x: false, y: false }, sync: { key: "past" }, points: { show: false } },
  scales: {
    x: { time: false, range: [-windowMillis / 1000, 0] },
    y: isLog
      ? {
          distr: logarithmic,
          range: (_plot, low, high) => [Math.min(low || 1, 0.5), Math.max(high * 1.5, 10)]
        }
      : { range: (_plot, _low, high) => [0, Math.max(1, high * 1.15)] }
  },
  axes: [
    { show: false },
    {
      side: right,
      size: axisWidth,
      space: 34,
      ...(isLog
        ? { splits: (_plot, _axis, low, high) => decades.filter((value) => value >= low && value <= high) }
        : {}),
      font: '12px "B612", sans-serif',
      stroke: colour("--soft"),
      grid: { stroke: colour("--rule"), width: 1 },
      ticks: { show: false },
      values: (_plot, splits) => splits.map((value) => (value === null ? "" : format(value)))
    }
  ],
  series: [
    {},
    {
      stroke: colour("--ink"),
      width: 2,
      points: { show: false },
      ...(isLog ? {} : { fill: colour("--faint") })
    },
    ...(data.length > 2 ? [{ stroke: colour("--soft"), width: 1.25, points: { show: false } }] : [])
  ],
  hooks: { setCursor: [({ cursor }) => onChoose(cursor.idx ?? undefined)] }
})

export const Plot = (props: PlotProps) => {
  const box = useRef<HTMLDivElement>(null)
  const plot = useRef<UPlot>(undefined)
  useEffect(() => {
    const element = box.current!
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
  return <div class="plot" ref={box} role="img" aria-label={props.name} />
}
