/** The metrics, spans and log lines of an application's commands and jobs, in memory and with SQL. */
import * as Caller from "@effect-raft/core/Caller"
import * as StateMachine from "@effect-raft/core/StateMachine"
import * as RaftTest from "@effect-raft/testing/RaftTest"
import { describe, expect, it, vi } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Layer from "effect/Layer"
import * as Logger from "effect/Logger"
import * as Metric from "effect/Metric"
import * as References from "effect/References"
import * as Schema from "effect/Schema"
import * as Tracer from "effect/Tracer"
import * as SqlMachine from "../../src/SqlMachine.ts"

const payload = { text: Schema.String }
const Issue = { payload, error: Schema.TaggedStruct("Declined", {}), allow: () => true }
const Plan = { payload: { ...payload, after: Schema.Int } }
const jobs = { Charge: { payload } }
const queries = { Unused: { success: Schema.Int, read: () => 0 } }
type Meta = Pick<
  StateMachine.CommandMeta<{ _tag: "Charge"; text: string } | { _tag: "Issue"; text: string }>,
  "log" | "schedule"
>

const runs: Array<string> = []
const issue = (text: string, meta: Pick<Meta, "log">) => {
  runs.push(text)
  for (const line of text.split(","))
    meta.log(line, { level: "Warn", annotations: { order: 7, command: "forged" } })
  if (text === "throw") throw new Error("boom")
  return text === "decline" ? ({ error: { _tag: "Declined" } } as const) : undefined
}
const plan = ({ after, text }: { after: number; text: string }, meta: Meta): undefined => {
  meta.schedule("Charge", { text }, { after })
  meta.schedule("Issue", { text }, { after })
}

class Billing extends StateMachine.Service<Billing>()("test/Billing", {
  state: Schema.Int,
  initial: 0,
  jobs,
  queries,
  commands: {
    Issue: { ...Issue, apply: (count, { text }, meta) => issue(text, meta) ?? { state: count + 1 } },
    Plan: { ...Plan, apply: (state, given, meta) => plan(given, meta) ?? { state } }
  }
}) {}

class InSql extends SqlMachine.Service<InSql>()("test/Billing", {
  migrations: ["CREATE TABLE invoices (text TEXT)"],
  jobs,
  queries,
  commands: {
    Issue: {
      ...Issue,
      apply: (sql, { text }, meta) => {
        sql.run`INSERT INTO invoices VALUES (${text})`
        return issue(text, meta)
      }
    },
    Plan: { ...Plan, apply: (_, given, meta) => plan(given, meta) }
  }
}) {}

const asAnn = Effect.provideService(Caller.Current, Caller.web("ann"))

const start = Effect.fnUntraced(function* (Machine: typeof Billing, spans: ReadonlyArray<Tracer.Span>) {
  runs.length = 0
  const lines: Array<Record<string, unknown>> = []
  const logger = Logger.make(({ fiber, logLevel, message }) => {
    if (String(message) === "poison") throw new Error("the logger has a bug")
    lines.push({ text: String(message), logLevel, ...fiber.getRef(References.CurrentLogAnnotations) })
  })
  const app = Machine.layerJobs({
    Charge: ({ text }, { attempt }) =>
      text === "down" || (text === "flaky" && attempt === 1) ? Effect.fail("503") : Effect.sleep(700)
  })
  const cluster = yield* Effect.provide(
    RaftTest.make(Machine, { app, trace: true, timeoutScale: 5 }),
    Logger.layer([logger])
  )
  const leader = yield* cluster.awaitLeader()
  const context = yield* Effect.context()
  const series = (name: string, ...labels: ReadonlyArray<string>) =>
    Metric.snapshotUnsafe(context).filter(
      ({ attributes = {}, id }) =>
        id === name && labels.every((label) => Object.values(attributes).includes(label))
    )
  return {
    cluster,
    leader,
    followers: cluster.nodeIds.filter((id) => id !== leader),
    billing: cluster.client(Machine),
    series,
    /** The sum over all nodes. */
    total: (...selector: Parameters<typeof series>) =>
      series(...selector).reduce(
        (sum, { state }) => sum + Number("value" in state ? state.value : "count" in state && state.count),
        0
      ),
    logged: (part: string) => lines.filter(({ text }) => String(text).includes(part)),
    spansOf: (step: string) =>
      spans.filter(({ kind, name }) => kind !== "client" && name === `Billing.${step}`)
  }
})

describe.each([
  ["in memory", Billing],
  ["with SQL", InSql as unknown as typeof Billing]
])("%s", (_, Machine) => {
  const test = (
    title: string,
    body: (
      started: Effect.Success<ReturnType<typeof start>>
    ) => Generator<Effect.Effect<unknown, unknown>, void, never>
  ) =>
    it.effect(title, () => {
      const spans: Array<Tracer.Span> = []
      const tracer = Tracer.make({
        span: (options) => spans[spans.push(new Tracer.NativeSpan(options)) - 1]!
      })
      return Effect.flatMap(start(Machine, spans), Effect.fnUntraced(body)).pipe(
        Effect.withTracer(tracer),
        Effect.scoped,
        Effect.provide([RaftTest.layerClock, Layer.succeed(Metric.MetricRegistry, new Map())])
      )
    })

  test("each command is counted and logged once, whatever its outcome and its retries", function* ({
    billing,
    logged,
    total
  }) {
    const idempotencyKey = "3b241101-e2bb-4255-8caf-4136c566a962"
    yield* Effect.replicateEffect(billing.Issue({ text: "keyed" }, { idempotencyKey }), 3)
    for (const text of ["decline", "throw"]) yield* Effect.flip(billing.Issue({ text }))
    for (const outcome of ["success", "error", "defect"])
      expect(total("raft_commands_total", "Issue", outcome)).toBe(1)
    for (const text of ["keyed", "decline", "throw"]) expect(logged(text)).toHaveLength(1)
    expect(total("raft_command_duration_seconds", "Issue")).toBe(3)
  })

  test("only a method that was called has a histogram", function* ({ billing, series }) {
    yield* billing.Issue({ text: "a" })
    expect(series("raft_command_duration_seconds")).toHaveLength(1)
    expect([...series("raft_query_duration_seconds"), ...series("raft_job_duration_seconds")]).toEqual([])
    expect(series("raft_commands_total", "Plan", "defect")).toHaveLength(3)
  })

  test("a line names its command, caller and trace, and shows in the cluster's trace", function* ({
    billing,
    cluster,
    leader,
    logged,
    spansOf
  }) {
    yield* asAnn(billing.Issue({ text: "issued" }))
    const { attributes, traceId } = spansOf("apply")[0]!
    expect(logged("issued")).toMatchObject([
      {
        logLevel: "Warn",
        order: 7,
        command: "Issue",
        caller: "web:ann",
        nodeId: leader,
        index: attributes.get("raft.index"),
        traceId
      }
    ])
    expect(cluster.trace().filter((line) => line.endsWith("Issue: issued order=7"))).toHaveLength(1)
  })

  test("lines are limited in number and length, and can't forge others", function* ({ billing, logged }) {
    yield* billing.Issue({ text: `long\n${"x".repeat(5000)}${",many".repeat(200)}` })
    expect(logged("many")).toHaveLength(99)
    expect(logged("long")[0]!["text"]).toMatch(/^.{2001}$/)
  })

  test("a logger that throws loses only that line", function* ({ billing, logged }) {
    yield* billing.Issue({ text: "poison,alive" })
    yield* billing.Issue({ text: "alive" })
    expect(logged("alive")).toHaveLength(2)
    expect(logged("The logger threw")).toHaveLength(1)
  })

  for (const method of ["attribute", "end"] as const)
    test(`a span whose ${method} throws stops no node, and fails no timer or job`, function* ({
      billing,
      cluster,
      logged,
      total
    }) {
      yield* billing.Plan({ text: "later", after: 1000 })
      const spy = vi.spyOn(Tracer.NativeSpan.prototype, method).mockImplementation(() => {
        throw new Error("the tracer has a bug")
      })
      yield* Effect.ensuring(
        cluster.advance("5 seconds"),
        Effect.sync(() => spy.mockRestore())
      )
      expect(total("raft_commands_total", "Issue", "success")).toBe(1)
      expect(total("raft_job_attempts_total", "success")).toBe(1)
      expect(logged("The tracer threw")).toHaveLength(2)
    })

  test("a command that a deposed leader could not commit is reported once, by the next", function* ({
    billing,
    cluster,
    followers,
    leader,
    logged,
    total
  }) {
    yield* billing.Issue({ text: "first" })
    for (const to of followers) yield* cluster.cut({ from: leader, to })
    const call = yield* Effect.forkChild(billing.Issue({ text: "twice" }))
    const next = yield* cluster.awaitLeader({ among: followers })
    yield* cluster.heal
    yield* cluster.drive(Fiber.join(call))
    yield* cluster.advance("2 seconds")
    expect(runs.filter((text) => text === "twice").length).toBeGreaterThan(1)
    expect(logged("twice")).toMatchObject([{ nodeId: next }])
    expect(total("raft_commands_total", "success")).toBe(2)
    expect(total("raft_commands_total", "unknown", leader)).toBe(1)
  })

  test("a replay after a restart counts and logs nothing", function* ({ billing, cluster, logged, total }) {
    yield* billing.Issue({ text: "replayed!" })
    for (const id of cluster.nodeIds) yield* cluster.kill(id)
    for (const id of cluster.nodeIds) yield* cluster.start(id)
    yield* billing.Plan({ text: "later", after: 60_000 })
    expect(logged("replayed!")).toHaveLength(1)
    expect(total("raft_commands_total", "Issue")).toBe(0)
    expect(total("raft_commands_total", "Plan", "success")).toBe(1)
  })

  test("a throw fails the leader's span and names the caller, and a declared error does not fail it", function* ({
    billing,
    logged,
    spansOf
  }) {
    for (const text of ["throw", "decline"]) yield* Effect.flip(asAnn(billing.Issue({ text })))
    expect(spansOf("apply").map(({ status }) => status._tag === "Ended" && status.exit._tag)).toEqual([
      "Failure",
      "Success"
    ])
    expect(spansOf("apply")[0]!.attributes.get("raft.caller")).toBe("web:ann")
    expect(logged("boom")[0]).toMatchObject({ caller: "web:ann" })
  })

  test("a slow disk shows as the time of the commit", function* ({ billing, cluster, spansOf }) {
    yield* billing.Issue({ text: "fast" })
    for (const id of cluster.nodeIds) yield* cluster.disk(id).setWriteLatency(80)
    yield* billing.Issue({ text: "slow" })
    const { attributes } = spansOf("apply")[1]!
    expect(
      ["queue", "handler", "commit", "apply"].map((phase) => attributes.get(`raft.${phase}_ms`))
    ).toEqual([0, 0, 80, 0])
  })

  test("timers and jobs link to their command, and keep its index after a failover", function* ({
    billing,
    cluster,
    leader,
    spansOf
  }) {
    yield* billing.Plan({ text: "flaky", after: 100 })
    yield* billing.Plan({ text: "later", after: 20_000 })
    yield* cluster.advance("5 seconds")
    yield* cluster.kill(leader)
    yield* cluster.advance("20 seconds")
    const [first, second] = spansOf("apply")
    const linked = [first!.attributes.get("raft.index"), first!.spanId]
    const unlinked = [second!.attributes.get("raft.index"), undefined]
    const originsOf = (name: string) =>
      spansOf(name).map(({ attributes, links }) => [
        attributes.get("raft.scheduled_index"),
        links[0]?.span.spanId
      ])
    expect(originsOf("Charge")).toEqual([linked, linked, unlinked])
    expect(originsOf("Issue")).toEqual([linked, unlinked])
  })

  test("a job's attempts are counted with their time, also one that a leadership transfer interrupts", function* ({
    billing,
    cluster,
    leader,
    total
  }) {
    yield* billing.Plan({ text: "flaky", after: 0 })
    yield* cluster.advance("5 seconds")
    expect(total("raft_job_handler_seconds_total")).toBeCloseTo(0.7)
    expect(total("raft_job_max_failed_attempts")).toBe(0)
    yield* billing.Plan({ text: "cut short", after: 0 })
    yield* cluster.advance(100)
    yield* cluster.drive(cluster.node(leader).transferLeadership())
    yield* cluster.advance(100)
    for (const outcome of ["failed", "success", "interrupted"])
      expect(total("raft_job_attempts_total", leader, outcome), outcome).toBe(1)
  })

  test("every node shows a job that keeps failing, even behind many others, until it is paused", function* ({
    billing,
    cluster,
    leader,
    total
  }) {
    yield* billing.Plan({ text: "down", after: 0 })
    yield* cluster.until("it has failed four times", () => total("raft_job_attempts_total", "failed") === 4, {
      within: "1 minute"
    })
    yield* Effect.replicateEffect(billing.Plan({ text: "fine", after: 2000 }), 101)
    for (const id of cluster.nodeIds) expect(total("raft_job_max_failed_attempts", id)).toBe(4)
    expect(total("raft_schedule_paused")).toBe(0)
    yield* cluster.drive(cluster.node(leader).pauseSchedule())
    expect([total("raft_schedule_paused", leader), total("raft_job_max_failed_attempts", leader)]).toEqual([
      1, 0
    ])
  })
})
