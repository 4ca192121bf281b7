/**
 * The Markdown table of `pnpm bench compare`: etcd, an earlier checkout and this one.
 */
import * as Budget from "./Budget.ts"
import type { Case, Measurement } from "./Measurement.ts"

/** The cases besides those of the budget. */
export const cases = {
  httpPut: { api: "http", operation: "put", clients: 64 },
  httpGet: { api: "http", operation: "linearizable get", clients: 64 },
  etcdPut: { api: "etcd", operation: "put", clients: 64 },
  etcdGet: { api: "etcd", operation: "linearizable get", clients: 64 },
  etcdTxn: { api: "etcd", operation: "kubernetes txn", clients: 64 },
  etcdWatch: { api: "etcd", operation: "watch event" }
} as const

const speedAndCost = (title: string, measured: Case, atLeast?: number): ReadonlyArray<Budget.Row> => [
  { title, case: measured, figure: "perSecond", ...(atLeast !== undefined && { limit: { atLeast } }) },
  { title: "… server CPU time of each, µs", case: measured, figure: "serverCpuMicrosPerOp" }
]

const rows: ReadonlyArray<Budget.Row> = [
  ...Budget.rows.filter(({ subject }) => subject === undefined),
  { title: "RSS of three idle servers, MB", case: Budget.cases.idle, figure: "serverResidentMb" },
  ...speedAndCost("HTTP puts/s, 64 clients (etcd: JSON gateway)", cases.httpPut),
  ...speedAndCost("HTTP gets/s, 64 clients (etcd: JSON gateway)", cases.httpGet),
  ...speedAndCost("etcd API: puts/s, 64 callers", cases.etcdPut, 0.8),
  ...speedAndCost("etcd API: gets/s, 64 callers", cases.etcdGet, 0.65),
  ...speedAndCost("etcd API: transactions of Kubernetes/s, 64 callers", cases.etcdTxn),
  ...speedAndCost("etcd API: watch events/s, 64 streams", cases.etcdWatch)
]

export const table = (measurements: ReadonlyArray<Measurement>): string =>
  Budget.markdown(
    ["", "etcd", "before", "now", "before / etcd", "now / etcd", "budget", ""],
    rows.map((row) => {
      const medianOf = (subject: string) => Budget.medianOf(measurements, row, subject)
      const [etcd, before, now] = [medianOf("etcd"), medianOf("before"), medianOf("now")]
      return [
        row.title,
        ...[etcd, before, now].map((value) => Budget.format(value, row.decimals ?? 0)),
        ...[before, now].map((value) => Budget.format(value / etcd, 2)),
        ...Budget.limitCells(row, now / etcd)
      ]
    }),
    measurements
  )
