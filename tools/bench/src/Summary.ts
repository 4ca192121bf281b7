/**
 * The plain-text table that is printed at the end of a scenario, unless the scenario formats its own. It has
 * a row for each case and subject (see `Measurement.ts`), and a column for each figure:
 *
 * ```text
 * case        subject  rounds  per second
 * clients 64  theirs   1       1,000
 * clients 64  ours     3       9,000 ±11% (9.00x)
 * ```
 *
 * A cell shows the median of all rounds, whichever run they belong to. After "±" comes half of the distance
 * between the best and the worst round, and in parentheses the ratio to the baseline subject.
 */
import * as Measurement from "./Measurement.ts"
import * as Statistics from "./Statistics.ts"

/** A figure that has a column in the table. */
export interface Column {
  /** The figure's name in a measurement, such as "perSecond". */
  readonly figure: string
  readonly title: string
  readonly decimals: number
  /** Whether the cells also show the ratio to the baseline's figure. */
  readonly ratio?: boolean
}

export interface Layout {
  readonly columns: ReadonlyArray<Column>
  /** The subject with which the others are compared, such as "etcd". */
  readonly baseline?: string
}

/** All rounds of one subject in one case. */
interface Row {
  /** The description of the case, such as "operation put, clients 64". */
  readonly caseName: string
  readonly subject: string
  readonly measurements: ReadonlyArray<Measurement.Measurement>
}

/** Formats the table. A column is left out if no measurement has its figure. */
export const table = (
  measurements: ReadonlyArray<Measurement.Measurement>,
  { baseline, columns }: Layout
): string => {
  const rows = groupIntoRows(measurements)
  const shownColumns = columns.filter(({ figure }) => measurements.some(({ figures }) => figure in figures))
  const heading = ["case", "subject", "rounds", ...shownColumns.map(({ title }) => title)]
  const body = rows.map((row) => {
    const baselineRow = baseline === undefined ? undefined : findBaselineRow(rows, row, baseline)
    return [
      row.caseName,
      row.subject,
      String(row.measurements.length),
      ...shownColumns.map((column) => formatCell(row, baselineRow, column))
    ]
  })
  return alignColumns([heading, ...body])
}

/** The median of a figure over these measurements, or NaN if none of them has it. */
export const medianOf = (measurements: ReadonlyArray<Measurement.Measurement>, figure: string): number =>
  Statistics.median(valuesOf(measurements, figure))

const valuesOf = (
  measurements: ReadonlyArray<Measurement.Measurement>,
  figure: string
): ReadonlyArray<number> => measurements.flatMap(({ figures }) => figures[figure] ?? [])

/**
 * The rows of one case are adjacent. Cases, and the subjects in each, are in the order of first appearance.
 */
const groupIntoRows = (measurements: ReadonlyArray<Measurement.Measurement>): ReadonlyArray<Row> => {
  const rows: Array<Row> = []
  const byCase = Map.groupBy(measurements, (measurement) => Measurement.describe(measurement.case))
  for (const [caseName, ofCase] of byCase) {
    const bySubject = Map.groupBy(ofCase, ({ subject }) => subject)
    for (const [subject, ofSubject] of bySubject) rows.push({ caseName, subject, measurements: ofSubject })
  }
  return rows
}

/** Finds the baseline's row for the same case as `row`. The baseline is not compared with itself. */
const findBaselineRow = (rows: ReadonlyArray<Row>, row: Row, baseline: string): Row | undefined =>
  row.subject === baseline
    ? undefined
    : rows.find((other) => other.subject === baseline && other.caseName === row.caseName)

const formatCell = (row: Row, baselineRow: Row | undefined, { decimals, figure, ratio }: Column): string => {
  const values = valuesOf(row.measurements, figure)
  if (values.length === 0) return "-"
  const median = Statistics.median(values)
  const parts = [formatNumber(median, decimals)]
  // The spread is relative to the median, so it is undefined for a median of 0.
  if (values.length > 1 && median !== 0) parts.push(`±${formatPercent(Statistics.spread(values) / 2)}`)
  const baselineMedian = baselineRow === undefined ? Number.NaN : medianOf(baselineRow.measurements, figure)
  if (ratio === true && baselineMedian > 0) parts.push(`(${(median / baselineMedian).toFixed(2)}x)`)
  return parts.join(" ")
}

const formatPercent = (fraction: number): string => `${Math.round(fraction * 100)}%`

/** Formats a number with commas between the thousands, and exactly this many decimals: "1,234.50". */
export const formatNumber = (value: number, decimals: number): string =>
  value.toLocaleString("en-GB", { minimumFractionDigits: decimals, maximumFractionDigits: decimals })

/** Joins the cells into lines of text, with each cell padded to the width of its column. */
const alignColumns = (lines: ReadonlyArray<ReadonlyArray<string>>): string => {
  const widths: Array<number> = []
  for (const cells of lines) {
    for (const [column, text] of cells.entries()) widths[column] = Math.max(widths[column] ?? 0, text.length)
  }
  return lines
    .map((cells) =>
      cells
        .map((text, column) => text.padEnd(widths[column] ?? 0))
        .join("  ")
        .trimEnd()
    )
    .join("\n")
}
