/**
 * Tests the metrics, tracing spans and log lines of an application's commands, timers and jobs.
 *
 * Every test runs twice, with an in-memory state machine and with an equivalent SQL machine. An in-memory
 * handler runs on every node, and a SQL handler only on the leader, but both must be reported alike. Each
 * test gets a cluster of three nodes in virtual time, with its own metric registry, tracer and logger.
 */
import * as Caller from "@effect-raft/core/Caller"
import * as StateMachine from "@effect-raft/core/StateMachine"
import * as RaftTest from "@effect-raft/testing/RaftTest"
import { describe, expect, it, vi } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Layer from "effect/Layer"
import * as Metric from "effect/Metric"
import * as Schema from "effect/Schema"
import * as Tracer from "effect/Tracer"
import * as LogCapture from "../../../../tests/support/LogCapture.ts"
import * as SqlMachine from "../../src/SqlMachine.ts"

// The parts of the definition that both state machines share.
const payload = { text: Schema.String }
const Issue = { payload, error: Schema.TaggedStruct("Declined", {}), allow: () => true }
const Plan = { payload: { ...payload, after: Schema.Int } }
const jobs = { Charge: { payload } }
/** No test calls this query, so it must have no histogram. */
const queries = { Unused: { success: Schema.Int, read: () => 0 } }
type Meta = Pick<
  StateMachine.CommandMeta<{ _tag: "Charge"; text: string } | { _tag: "Issue"; text: string }>,
  "log" | "schedule"
>

/** The text of each run of `Issue`'s handler in the current test, on any node. */
const issueRuns: Array<string> = []

/**
 * The handler of `Issue`. It logs each comma-separated part of `text` as a line. Then it throws if the text
 * is "throw", returns the declared error if it is "decline", and otherwise returns `undefined` for a
 * success.
 */
const issue = (text: string, meta: Pick<Meta, "log">) => {
  issueRuns.push(text)
  // The node has an annotation `command` of its own, which the handler must not be able to replace.
  for (const line of text.split(","))
    meta.log(line, { level: "Warn", annotations: { order: 7, command: "forged" } })
  if (text === "throw") throw new Error("boom")
  return text === "decline" ? ({ error: { _tag: "Declined" } } as const) : undefined
}

/** The handler of `Plan`. It schedules the job `Charge` and a timer for `Issue`, both due in `after` ms. */
const plan = ({ after, text }: { after: number; text: string }, meta: Meta): void => {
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
    Plan: {
      ...Plan,
      apply: (state, given, meta) => {
        plan(given, meta)
        return { state }
      }
    }
  }
}) {}

class SqlBilling extends SqlMachine.Service<SqlBilling>()("test/Billing", {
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

/** How long a successful attempt of the job `Charge` takes. */
const chargeMillis = 700

/** The job `Charge` always fails for the text "down", and fails in its first attempt for "flaky". */
const charge = (text: string, attempt: number) => {
  const fails = text === "down" || (text === "flaky" && attempt === 1)
  return fails ? Effect.fail("503") : Effect.sleep(chargeMillis)
}

/** The value of a gauge or a counter, or the number of observations in a histogram. */
const toNumber = ({ state }: Metric.Metric.Snapshot): number => {
  if ("value" in state) return Number(state.value)
  return "count" in state ? Number(state.count) : 0
}

/** A tracer that adds each span that it makes to `spans`. */
const makeRecordingTracer = () => {
  const spans: Array<Tracer.Span> = []
  const tracer = Tracer.make({
    span: (options) => {
      const span = new Tracer.NativeSpan(options)
      spans.push(span)
      return span
    }
  })
  return { spans, tracer }
}

/** Runs `effect` while this method of every span throws. */
const withThrowingSpans = <A, E>(method: "attribute" | "end", effect: Effect.Effect<A, E>) =>
  Effect.suspend(() => {
    const spy = vi.spyOn(Tracer.NativeSpan.prototype, method).mockImplementation(() => {
      throw new Error("the tracer has a bug")
    })
    return Effect.ensuring(
      effect,
      Effect.sync(() => spy.mockRestore())
    )
  })

/**
 * Starts a cluster, and waits for its leader. `spans` is the array to which the test's tracer adds its spans.
 */
const start = Effect.fnUntraced(function* (Machine: typeof Billing, spans: ReadonlyArray<Tracer.Span>) {
  issueRuns.length = 0
  const logs = LogCapture.make({
    onEntry: ({ text }) => {
      if (text === "poison") throw new Error("the logger has a bug")
    }
  })
  const app = Machine.layerJobs({ Charge: ({ text }, { attempt }) => charge(text, attempt) })
  const cluster = yield* Effect.provide(
    RaftTest.make(Machine, { app, trace: true, timeoutScale: 5 }),
    logs.layer
  )
  const leader = yield* cluster.awaitLeader()
  const context = yield* Effect.context()
  /**
   * The series of a metric that have all of these label values, such as a node id, a method or an outcome.
   */
  const series = (name: string, ...labelValues: ReadonlyArray<string>) =>
    Metric.snapshotUnsafe(context).filter(
      ({ attributes = {}, id }) =>
        id === name && labelValues.every((value) => Object.values(attributes).includes(value))
    )
  return {
    cluster,
    leader,
    followers: cluster.nodeIds.filter((id) => id !== leader),
    billing: cluster.client(Machine),
    series,
    /** The sum of the selected `series`. It covers all nodes, unless one of the label values is a node id. */
    total: (...selector: Parameters<typeof series>) =>
      series(...selector).reduce((sum, snapshot) => sum + toNumber(snapshot), 0),
    /** The log lines of all nodes whose text contains `part`. */
    logged: (part: string) => logs.entries.filter(({ text }) => text.includes(part)),
    /**
     * The nodes' spans with the name `Billing.<step>`, oldest first. The step is "apply" for a command that a
     * client has sent, and the method's name for a timer or a job.
     */
    spansOf: (step: string) =>
      spans.filter(({ kind, name }) => kind !== "client" && name === `Billing.${step}`)
  }
})

// The two state machines have the same commands and jobs, so the tests use both through the type of the
// first.
describe.each([
  ["in memory", Billing],
  ["with SQL", SqlBilling as unknown as typeof Billing]
])("%s", (_, Machine) => {
  /** Declares a test whose body gets a newly started cluster. */
  const test = (
    title: string,
    body: (
      started: Effect.Success<ReturnType<typeof start>>
    ) => Generator<Effect.Effect<unknown, unknown>, void, never>
  ) =>
    it.effect(title, () => {
      const { spans, tracer } = makeRecordingTracer()
      return Effect.flatMap(start(Machine, spans), Effect.fnUntraced(body)).pipe(
        Effect.withTracer(tracer),
        Effect.scoped,
        Effect.provide([RaftTest.layerClock, Layer.succeed(Metric.MetricRegistry, new Map())])
      )
    })

  describe("the reporting of commands", () => {
    test("a method gets a histogram only once it is called, but has its counters from the start", function* ({
      billing,
      series
    }) {
      yield* billing.Issue({ text: "a" })
      expect(series("raft_command_duration_seconds")).toHaveLength(1)
      expect([...series("raft_query_duration_seconds"), ...series("raft_job_duration_seconds")]).toEqual([])
      // `Plan` was never called, yet each of the three nodes has its counter.
      expect(series("raft_commands_total", "Plan", "defect")).toHaveLength(3)
    })

    test("each command is counted and logged once, whatever its outcome and its retries", function* ({
      billing,
      logged,
      total
    }) {
      // Three commands: one succeeds and is sent three times, one returns an error, and one throws.
      const idempotencyKey = "3b241101-e2bb-4255-8caf-4136c566a962"
      yield* Effect.replicateEffect(billing.Issue({ text: "keyed" }, { idempotencyKey }), 3)
      for (const text of ["decline", "throw"]) yield* Effect.flip(billing.Issue({ text }))

      for (const outcome of ["success", "error", "defect"])
        expect(total("raft_commands_total", "Issue", outcome)).toBe(1)
      for (const text of ["keyed", "decline", "throw"]) expect(logged(text)).toHaveLength(1)
      expect(total("raft_command_duration_seconds", "Issue")).toBe(3)
    })

    test("a command that a deposed leader could not commit is logged and counted as a success only by the next leader", function* ({
      billing,
      cluster,
      followers,
      leader,
      logged,
      total
    }) {
      yield* billing.Issue({ text: "first" })

      // The leader gets the command, but cannot replicate it. The client then retries with the next leader.
      for (const to of followers) yield* cluster.cut({ from: leader, to })
      const call = yield* Effect.forkChild(billing.Issue({ text: "twice" }))
      const nextLeader = yield* cluster.awaitLeader({ among: followers })
      yield* cluster.heal
      yield* cluster.drive(Fiber.join(call))
      yield* cluster.advance("2 seconds")

      // The handler has run several times, but its line appears once.
      expect(issueRuns.filter((text) => text === "twice").length).toBeGreaterThan(1)
      expect(logged("twice")).toMatchObject([{ annotations: { nodeId: nextLeader } }])
      // The two successes are "first" and "twice". The old leader never learned the outcome of its attempt.
      expect(total("raft_commands_total", "success")).toBe(2)
      expect(total("raft_commands_total", "unknown", leader)).toBe(1)
    })

    test("a command that is applied again after a restart is not counted or logged again", function* ({
      billing,
      cluster,
      logged,
      total
    }) {
      yield* billing.Issue({ text: "replayed!" })
      for (const id of cluster.nodeIds) yield* cluster.kill(id)
      for (const id of cluster.nodeIds) yield* cluster.start(id)
      // Once this command has its reply, the leader has applied the earlier one again. Its timer is never
      // due.
      yield* billing.Plan({ text: "later", after: 60_000 })
      expect(logged("replayed!")).toHaveLength(1)
      // A node's counters begin at 0 when it starts.
      expect(total("raft_commands_total", "Issue")).toBe(0)
      expect(total("raft_commands_total", "Plan", "success")).toBe(1)
    })
  })

  describe("the log lines of handlers", () => {
    test("a handler's log line names its command, caller and trace id, and appears in cluster.trace()", function* ({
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
          level: "Warn",
          annotations: {
            order: 7,
            command: "Issue",
            caller: "web:ann",
            nodeId: leader,
            index: attributes.get("raft.index"),
            traceId
          }
        }
      ])
      expect(cluster.trace().filter((line) => line.endsWith("Issue: issued order=7"))).toHaveLength(1)
    })

    test("a handler logs at most 100 lines, which are cut to 2,000 characters and have no line breaks", function* ({
      billing,
      logged
    }) {
      // The handler logs one long line with a line break in it, and then 200 short ones.
      yield* billing.Issue({ text: `long\n${"x".repeat(5000)}${",many".repeat(200)}` })
      expect(logged("many")).toHaveLength(99)
      // The cut adds an ellipsis. The dot of the pattern matches no line break, with which a caller could
      // forge a line.
      expect(logged("long")[0]!.text).toMatch(/^.{2001}$/)
    })

    test("if the logger throws on a handler's line, that is reported, and the later lines are still logged", function* ({
      billing,
      logged
    }) {
      // The logger of `start` throws on the line "poison".
      yield* billing.Issue({ text: "poison,alive" })
      yield* billing.Issue({ text: "alive" })
      expect(logged("alive")).toHaveLength(2)
      expect(logged("The logger threw")).toHaveLength(1)
    })
  })

  describe("spans", () => {
    test("a handler that throws fails its span and is reported with its caller, but a declared error fails no span", function* ({
      billing,
      logged,
      spansOf
    }) {
      for (const text of ["throw", "decline"]) yield* Effect.flip(asAnn(billing.Issue({ text })))
      const exits = spansOf("apply").map(({ status }) => status._tag === "Ended" && status.exit._tag)
      expect(exits).toEqual(["Failure", "Success"])
      expect(spansOf("apply")[0]!.attributes.get("raft.caller")).toBe("web:ann")
      expect(logged("boom")[0]).toMatchObject({ annotations: { caller: "web:ann" } })
    })

    test("a command's span attributes the delay of a slow disk to the commit, and to no other phase", function* ({
      billing,
      cluster,
      spansOf
    }) {
      yield* billing.Issue({ text: "fast" })
      const writeMillis = 80
      for (const id of cluster.nodeIds) yield* cluster.disk(id).setWriteLatency(writeMillis)
      yield* billing.Issue({ text: "slow" })
      const { attributes } = spansOf("apply")[1]!
      const millisOf = (phase: string) => attributes.get(`raft.${phase}_ms`)
      expect(millisOf("commit")).toBe(writeMillis)
      for (const phase of ["queue", "handler", "apply"]) expect(millisOf(phase), phase).toBe(0)
    })

    test("the spans of timers and jobs link to the command that scheduled them, and after a failover have only its log index", function* ({
      billing,
      cluster,
      leader,
      spansOf
    }) {
      // The first command's timer and job run on this leader, and those of the second on the next leader.
      yield* billing.Plan({ text: "flaky", after: 100 })
      yield* billing.Plan({ text: "later", after: 20_000 })
      yield* cluster.advance("5 seconds")
      yield* cluster.kill(leader)
      yield* cluster.advance("20 seconds")

      // Spans are not replicated, so the next leader cannot link to that of the second command.
      const [first, second] = spansOf("apply")
      const linkedToFirst = { index: first!.attributes.get("raft.index"), spanId: first!.spanId }
      const indexOfSecond = { index: second!.attributes.get("raft.index"), spanId: undefined }
      const originsOf = (name: string) =>
        spansOf(name).map(({ attributes, links }) => ({
          index: attributes.get("raft.scheduled_index"),
          spanId: links[0]?.span.spanId
        }))
      // The flaky job has two attempts, each with a span.
      expect(originsOf("Charge")).toEqual([linkedToFirst, linkedToFirst, indexOfSecond])
      expect(originsOf("Issue")).toEqual([linkedToFirst, indexOfSecond])
    })

    for (const method of ["attribute", "end"] as const)
      test(`a span whose method ${method}() throws stops no node, and fails no timer or job`, function* ({
        billing,
        cluster,
        logged,
        total
      }) {
        yield* billing.Plan({ text: "later", after: 1000 })

        // The spans throw while the timer and the job run. A node that stopped would fail the test by itself.
        yield* withThrowingSpans(method, cluster.advance("5 seconds"))

        expect(total("raft_commands_total", "Issue", "success")).toBe(1)
        expect(total("raft_job_attempts_total", "success")).toBe(1)
        // The node, which fires the timer, and the runner of jobs each warn once.
        expect(logged("The tracer threw")).toHaveLength(2)
      })
  })

  describe("the metrics of jobs", () => {
    test("a job's attempts are counted and timed, whether they fail, succeed or are interrupted by a leadership transfer", function* ({
      billing,
      cluster,
      leader,
      total
    }) {
      // The first attempt fails at once, and the second succeeds.
      yield* billing.Plan({ text: "flaky", after: 0 })
      yield* cluster.advance("5 seconds")
      expect(total("raft_job_handler_seconds_total")).toBeCloseTo(chargeMillis / 1000)
      expect(total("raft_job_max_failed_attempts")).toBe(0)

      // The leader hands over during the attempt of another job.
      const interruptedAfterMillis = 100
      yield* billing.Plan({ text: "cut short", after: 0 })
      yield* cluster.advance(interruptedAfterMillis)
      yield* cluster.drive(cluster.node(leader).transferLeadership())
      yield* cluster.advance("100 millis")
      for (const outcome of ["failed", "success", "interrupted"])
        expect(total("raft_job_attempts_total", leader, outcome), outcome).toBe(1)
      expect(total("raft_job_handler_seconds_total", leader)).toBeCloseTo(
        (chargeMillis + interruptedAfterMillis) / 1000,
        1
      )
    })

    test("every node's gauge shows a job that keeps failing, even if many others are due first, until the schedule is paused", function* ({
      billing,
      cluster,
      leader,
      total
    }) {
      yield* billing.Plan({ text: "down", after: 0 })
      yield* cluster.until(
        "it has failed four times",
        () => total("raft_job_attempts_total", "failed") === 4,
        {
          within: "1 minute"
        }
      )

      // The gauge samples the 100 jobs that are due first. These push the failing job out of that
      // sample.
      yield* Effect.replicateEffect(billing.Plan({ text: "fine", after: 2000 }), 101)
      for (const id of cluster.nodeIds) expect(total("raft_job_max_failed_attempts", id)).toBe(4)

      expect(total("raft_schedule_paused")).toBe(0)
      yield* cluster.drive(cluster.node(leader).pauseSchedule())
      expect(total("raft_schedule_paused", leader)).toBe(1)
      expect(total("raft_job_max_failed_attempts", leader)).toBe(0)

      // The followers apply the pause a little later.
      yield* cluster.advance("1 second")
      for (const id of cluster.nodeIds) expect(total("raft_job_max_failed_attempts", id), id).toBe(0)
    })
  })
})
