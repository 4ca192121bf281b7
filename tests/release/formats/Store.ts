/**
 * A node of the key-value store and of a second machine, with its data in a directory, and its HTTP API. It
 * has no peers.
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
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Schema from "effect/Schema"
import * as Fixture from "../../support/fixtures/KvFixture.ts"
import * as Context from "effect/Context"

const nodeId = "n1"
export const member = { id: nodeId, address: "127.0.0.1:7001" }

/** The node below the methods, whose channel sends a command with a given session and sequence number. */
const Raw = Context.Service<LocalNode.LocalNode>("test/Raw")

const storeChannel = Raw.useSync((node) => node.channels.get(KvMachine.key)!)

const text = { text: Schema.String }

/** Its state is the texts of the reminders that were due. No node runs its job. */
export class Reminders extends StateMachine.Service<Reminders>()("test/Reminders", {
  state: Schema.Array(Schema.String),
  initial: [],
  jobs: { Mail: { payload: text } },
  commands: {
    Plan: {
      payload: text,
      apply: (state, payload, meta) => {
        meta.schedule("Remind", payload)
        meta.schedule("Mail", payload, { after: "36500 days", key: payload.text })
        return { state }
      }
    },
    Remind: { payload: text, apply: (state, payload) => ({ state: [...state, payload.text] }) }
  }
}) {}

const machines = [KvMachine, Reminders] as const

const services = Effect.gen(function* () {
  const context = yield* toContext(yield* toList(machines), yield* Raw, { exactlyOnce: false })
  return context as Context.Context<StateMachine.Services<typeof machines>>
})

/** The state and the schedule of the second machine. */
export const reminders = Effect.all({
  state: Reminders.use(({ state }) => state()),
  scheduled: RaftNode.use(({ scheduled }) => scheduled({ machine: Reminders.key }))
})

/** The node, with small files. It takes a snapshot after every 20 entries, and keeps 5 of them in its log. */
export const layer = (directory: string) =>
  KvHttp.layer.pipe(
    Layer.provideMerge(Kv.layer),
    Layer.provideMerge(NodeHttp.layer({ listen: "127.0.0.1:0" })),
    Layer.provideMerge(Layer.effectContext(services)),
    Layer.provideMerge(
      Layer.effect(
        Raw,
        LocalNode.start(
          machines.map(({ internals }) => internals.machine),
          {
            nodeId,
            members: { [nodeId]: member.address },
            config: ResolvedConfig.make({ snapshotEveryEntries: 20, snapshotTrailingEntries: 5 })
          }
        )
      )
    ),
    Layer.provide(FileStorage.layer({ directory, segmentBytes: 4096 })),
    Layer.provide(RaftTransport.layerMemory)
  )

export interface Answer {
  readonly status: number
  readonly revision: string | null
  readonly body: unknown
}

const url = Effect.map(NodeHttp.Server, (server) => server.url)

export const get = (path: string) =>
  Effect.flatMap(url, (base) => Effect.promise(() => fetch(base + path, { headers: { accept: "*/*" } })))

/** The answers to these requests, with the JSON or text of their bodies. */
export const answersTo = (paths: ReadonlyArray<string>) =>
  Effect.forEach(paths, (path) =>
    Effect.flatMap(get(path), (response) =>
      Effect.promise(async (): Promise<readonly [string, Answer]> => {
        const isJson = response.headers.get("content-type")?.startsWith("application/json") === true
        const body: unknown = isJson ? await response.json() : await response.text()
        return [path, { status: response.status, revision: response.headers.get("etag"), body }]
      })
    )
  ).pipe(Effect.map((answers): Readonly<Record<string, Answer>> => Object.fromEntries(answers)))

/** A command that a client has sent in a session, and sends again. */
const repeatable: KvCommand = {
  _tag: "Put",
  key: "once",
  value: new TextEncoder().encode("only"),
  condition: { _tag: "IfAbsent" }
}

/** The command of a session, and its reply. */
export interface Once {
  readonly session: { readonly index: number; readonly term: number }
  readonly applied: { readonly index: number; readonly term: number; readonly reply: Fixture.Reply }
}

export const openSession = Effect.flatMap(storeChannel, (channel) => Session.send(channel, { _tag: "Open" }))

/** Sends `repeatable` as the first command of a session. */
export const sendOnce = (session: SessionId) => {
  const command = Fixture.machine.command.encode(repeatable)
  return Effect.map(
    Effect.flatMap(storeChannel, (channel) =>
      Session.send(channel, { _tag: "Command", session, sequence: 0, acknowledgedBelow: 0, command })
    ),
    ({ index, reply, term }) => ({ index, term, reply: Fixture.replyOf(repeatable, reply) })
  )
}
