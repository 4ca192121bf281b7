/**
 * The job of the comparison with pg-boss (`Lanes.ts`), which both sides run with the same limits. A
 * _delivery_ stands for a webhook to one tenant. The apps of both sides serve these routes:
 *
 * - `POST /bench/Enqueue` schedules a `Batch` in one transaction.
 * - `POST /bench/Clear` removes the waiting deliveries of the busy tenant.
 * - `GET /probe/jobsRun` counts the deliveries that this process has run.
 * - `GET /probe/waits` returns the result of `takeWaits`.
 */
import * as Effect from "effect/Effect"
import * as HttpRouter from "effect/http/HttpRouter"
import * as HttpServerResponse from "effect/http/HttpServerResponse"
import * as Layer from "effect/Layer"
import * as Schema from "effect/Schema"

/** How many deliveries may run at a time in the three processes of one side together. */
export const concurrency = 300

/** How many deliveries of one tenant may run at a time. */
export const limitPerTenant = 4

export const busyTenant = "busy"
export const quietTenant = "quiet"

export const Delivery = Schema.Struct({
  tenant: Schema.String,
  /** How long the handler waits, as if for the tenant's endpoint. */
  workMillis: Schema.Int,
  /** When the benchmark sent it, by `nowMillis`. */
  sentMillis: Schema.Finite
})
export type Delivery = typeof Delivery.Type

export const Batch = Schema.Struct({ deliveries: Schema.Array(Delivery) })

/** Reads the host's monotonic clock, which is the same in all processes. */
export const nowMillis = (): number => Number(process.hrtime.bigint()) / 1e6

let jobsRun = 0
const waitsMillis: Array<number> = []

/** A handler calls this first, and then waits for the delivery's `workMillis`. */
export const recordStart = ({ sentMillis, tenant }: Delivery): void => {
  jobsRun++
  if (tenant === quietTenant) waitsMillis.push(nowMillis() - sentMillis)
}

/** How long each delivery of the quiet tenant has waited for its start, since the previous call. */
const takeWaits = (): ReadonlyArray<number> => waitsMillis.splice(0)

const addProbe = (name: string, read: () => unknown) =>
  HttpRouter.add(
    "GET",
    `/probe/${name}`,
    Effect.sync(() => HttpServerResponse.jsonUnsafe(read()))
  )

export const Probes = Layer.merge(
  addProbe("jobsRun", () => jobsRun),
  addProbe("waits", takeWaits)
)
