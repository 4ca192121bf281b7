/**
 * A real node without peers, which runs the key-value store, its HTTP API, and a second state machine with a
 * schedule. `record.ts` fills its data directory for each release, and `files.process.test.ts` starts it on
 * those directories and on restored backups.
 *
 * The node is assembled from internal parts, because the tests must send a command again in a session that an
 * earlier release has opened. The public API offers no way to choose a session.
 */
import { RaftNode } from "@effect-raft/core/RaftNode"
import * as LocalNode from "@effect-raft/core/internal/service/layers/LocalNode"
import { toContext, toList } from "@effect-raft/core/internal/service/layers/MachineLayers"
import { ResolvedConfig } from "@effect-raft/core/internal/raft/model/ResolvedConfig"
import * as RaftTransport from "@effect-raft/core/RaftTransport"
import * as StateMachine from "@effect-raft/core/StateMachine"
import type { SessionId } from "@effect-raft/core/internal/machines/model/SessionId"
import * as Session from "@effect-raft/core/internal/machines/sessions/Session"
import { Kv } from "@effect-raft/kv/Kv"
import * as KvHttp from "@effect-raft/kv/KvHttp"
import { type KvCommand, KvMachine } from "@effect-raft/kv/KvMachine"
import * as NodeHttp from "@effect-raft/node/NodeHttp"
import * as FileStorage from "@effect-raft/storage-file/FileStorage"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Schema from "effect/Schema"
import * as Fixture from "../../support/fixtures/KvFixture.ts"

const nodeId = "n1"

/** The only member of the cluster. Its transport is in memory, so nothing listens at this address. */
export const member = { id: nodeId, address: "127.0.0.1:7001" }

/** The running node, below the typed methods of its state machines. */
const RawNode = Context.Service<LocalNode.LocalNode>("test/Raw")

/** Carries encoded requests to the key-value store, with any session and sequence number. */
const storeChannel = RawNode.useSync((node) => node.channels.get(KvMachine.key)!)

const textPayload = { text: Schema.String }

/**
 * Puts both a timer and a job into the recording. `Plan` schedules the timer `Remind`, which runs at once and
 * adds its text to the state. It also schedules the job `Mail` for a century later, so that stays pending.
 */
export class Reminders extends StateMachine.Service<Reminders>()("test/Reminders", {
  state: Schema.Array(Schema.String),
  initial: [],
  jobs: { Mail: { payload: textPayload } },
  commands: {
    Plan: {
      payload: textPayload,
      apply: (state, payload, meta) => {
        meta.schedule("Remind", payload)
        meta.schedule("Mail", payload, { after: "36500 days", key: payload.text })
        return { state }
      }
    },
    Remind: { payload: textPayload, apply: (state, payload) => ({ state: [...state, payload.text] }) }
  }
}) {}

const machines = [KvMachine, Reminders] as const

/** Builds the services that `StateMachine.layer` would provide, on top of `RawNode`. */
const services = Effect.gen(function* () {
  const context = yield* toContext(yield* toList(machines), yield* RawNode, { exactlyOnce: false })
  return context as Context.Context<StateMachine.Services<typeof machines>>
})

/** Reads the state and the schedule of `Reminders`. */
export const reminders = Effect.all({
  state: Reminders.use(({ state }) => state()),
  scheduled: RaftNode.use(({ scheduled }) => scheduled({ machine: Reminders.key }))
})

/** Snapshots are frequent, so that a short recording has both a snapshot and a compacted log. */
const startNode = () =>
  LocalNode.start(
    machines.map(({ internals }) => internals.machine),
    {
      nodeId,
      members: { [nodeId]: member.address },
      config: ResolvedConfig.make({ snapshotEveryEntries: 20, snapshotTrailingEntries: 5 })
    }
  )

/** The node and its HTTP API, on a free port. Its segments are small, so that the log has several. */
export const layer = (directory: string) =>
  KvHttp.layer.pipe(
    Layer.provideMerge(Kv.layer),
    Layer.provideMerge(NodeHttp.layer({ listen: "127.0.0.1:0" })),
    Layer.provideMerge(Layer.effectContext(services)),
    Layer.provideMerge(Layer.effect(RawNode, startNode())),
    Layer.provide(FileStorage.layer({ directory, segmentBytes: 4096 })),
    Layer.provide(RaftTransport.layerMemory)
  )

/** An HTTP response, as `http.json` records it. */
export interface Answer {
  readonly status: number
  /** The `ETag` header. */
  readonly revision: string | null
  /** Parsed if it is JSON, and otherwise text. */
  readonly body: unknown
}

const url = Effect.map(NodeHttp.Server, (server) => server.url)

/** Sends a GET request to the node's HTTP API. */
export const get = (path: string) =>
  Effect.flatMap(url, (base) =>
    Effect.promise(() => fetch(base + path, { headers: { accept: "*/*", "raft-request": "1" } }))
  )

const readAnswer = async (response: Response): Promise<Answer> => {
  const isJson = response.headers.get("content-type")?.startsWith("application/json") === true
  const body: unknown = isJson ? await response.json() : await response.text()
  return { status: response.status, revision: response.headers.get("etag"), body }
}

/** Requests one path after another, and returns the answers by path. */
export const answersTo = Effect.fnUntraced(function* (paths: ReadonlyArray<string>) {
  const answers: Record<string, Answer> = {}
  for (const path of paths) {
    const response = yield* get(path)
    answers[path] = yield* Effect.promise(() => readAnswer(response))
  }
  return answers
})

/**
 * The command that the recording sends in a session, and that a test sends again. If the node had lost the
 * session's reply and ran the command a second time, its condition would fail.
 */
const putIfAbsent: KvCommand = {
  _tag: "Put",
  key: "once",
  value: new TextEncoder().encode("only"),
  condition: { _tag: "IfAbsent" }
}

/** The contents of `session.json`: the id of the session, and what `sendInSession` has returned in it. */
export interface RecordedSession {
  readonly session: { readonly index: number; readonly term: number }
  readonly applied: { readonly index: number; readonly term: number; readonly reply: Fixture.Reply }
}

export const openSession = Effect.flatMap(storeChannel, (channel) => Session.send(channel, { _tag: "Open" }))

/**
 * Sends `putIfAbsent` as the first command of a session. Returns the reply, and the index and term of the
 * entry that has produced it. A second call with the same session is a retry, and must return the same.
 */
export const sendInSession = Effect.fnUntraced(function* (session: SessionId) {
  const command = Fixture.machine.command.encode(putIfAbsent)
  const channel = yield* storeChannel
  const { index, reply, term } = yield* Session.send(channel, {
    _tag: "Command",
    session,
    sequence: 0,
    acknowledgedBelow: 0,
    command
  })
  return { index, term, reply: Fixture.replyOf(putIfAbsent, reply) }
})
