/** The steps of a restore, on real files and with a transport in memory. */
import { readdirSync, writeFileSync } from "node:fs"
import { RaftTransport, StateMachine } from "@effect-raft/core"
import { ClusterName, GroupId, NodeId } from "@effect-raft/core/Identity"
import { RaftNode } from "@effect-raft/core/RaftNode"
import * as Archived from "@effect-raft/node/internal/Archived"
import { FileStorage } from "@effect-raft/storage-file"
import * as NodeFileSystem from "@effect/platform-node/NodeFileSystem"
import { expect, it } from "@effect/vitest"
import { Context, Deferred, Effect, Exit, Fiber, FileSystem, Layer, Schedule, Scope, Stream } from "effect"
import * as Fsyncs from "../../../../tests/support/Fsyncs.ts"
import * as LongTimeouts from "../../../../tools/vitest/LongTimeouts.ts"
import * as Archive from "../../src/Archive.ts"
import { makeOn } from "../../src/internal/archiver/Layer.ts"
import * as Restorer from "../../src/internal/creation/Restorer.ts"
import * as Keys from "../../src/internal/Keys.ts"
import * as ObjectStore from "../../src/ObjectStore.ts"
import {
  Chain,
  intercept,
  layerDigest,
  listHistories,
  logTo,
  unavailable,
  listAll
} from "../support/Archiving.ts"

const until = <E>(condition: Effect.Effect<boolean, E>) =>
  Effect.repeat(condition, { until: (holds) => holds, schedule: Schedule.spaced(10) })

/** An archive with two writes, whose cluster is gone. */
const setUp = Effect.gen(function* () {
  const root = yield* FileSystem.FileSystem.use((fs) => fs.makeTempDirectoryScoped())
  const store = yield* ObjectStore.makeMemory
  const transport = Layer.succeedContext(yield* Layer.build(RaftTransport.layerMemory))
  const log: Array<string> = []
  const start = (
    folder: string,
    { config = {}, nodeId = "n1", restore, size = 1, through = store }: StartOptions = {}
  ) => {
    const members = Object.fromEntries(["n1", "n2"].slice(0, size).map((id) => [id, `memory:${id}`]))
    const directory = `${root}/${folder}`
    const archive = makeOn(through, { restore, interval: 10 }, 0)
    const node = Archived.layer(Chain, { archive, directory, members, nodeId }, (wrap) =>
      Layer.provide(
        wrap(
          StateMachine.layer(Chain, { nodeId, members, config: { ...LongTimeouts.soleConfig, ...config } })
        ),
        [transport, FileStorage.layer({ directory })]
      )
    )
    return Effect.map(Layer.build(node), (context) => ({
      node: Context.get(context, RaftNode),
      chain: Context.getUnsafe(context, Chain)
    })).pipe(logTo(log))
  }
  const states = yield* Effect.gen(function* () {
    const { chain, node } = yield* start("lost")
    yield* until(Effect.map(node.status, ({ archive }) => archive?.lagMillis === 0))
    return yield* Effect.forEach([1, 2], (value) => Effect.andThen(chain.Add({ value }), chain.state()))
  }).pipe(Effect.scoped)
  const history = (yield* listHistories(store))[0]!.name
  const isSpent = Effect.map(listAll(store, Keys.toContinuedKey(history)), ({ length }) => length > 0)
  const { lastIndex } = (yield* Archive.list(store))[0]!.span!
  return { history, isSpent, lastIndex, log, root, start, states, store }
})

interface StartOptions {
  readonly config?: { readonly consistencyCheckInterval?: number }
  readonly nodeId?: string
  readonly size?: number
  readonly restore?: string | undefined
  readonly through?: ObjectStore.Service
}

const test = <E>(
  name: string,
  body: (given: Effect.Success<typeof setUp>) => Effect.Effect<void, E, Scope.Scope>
) => it.live(name, () => Effect.provide(Effect.flatMap(setUp, body), NodeFileSystem.layer))

/** Starts a restore whose marker the archive refuses, and ends the node at its second attempt. */
const stopAtMarker = Effect.fnUntraced(function* (given: Effect.Success<typeof setUp>) {
  let attempts = 0
  const refuse = Effect.andThen(
    Effect.sync(() => attempts++),
    unavailable
  )
  const through = intercept(given.store, (request, name) =>
    name.includes("continued.marker") ? refuse : request
  )
  const hasStarted = Effect.as(Effect.scoped(given.start("new", { restore: given.history, through })), true)
  const hasRetried = until(Effect.sync(() => attempts >= 2))
  expect(yield* Effect.raceFirst(hasStarted, Effect.as(hasRetried, false))).toBe(false)
})

const makeRestorer = (given: Effect.Success<typeof setUp>, store = given.store) => {
  const directory = `${given.root}/new`
  const restorer = Restorer.make(store, {
    nodeId: "n1",
    members: { n1: "memory:n1" },
    directory,
    machines: [Chain]
  })
  const owner = {
    clusterName: ClusterName.make("effect-raft"),
    groupId: GroupId.make("default"),
    nodeId: NodeId.make("n1")
  }
  return {
    stage: (lastIndex = given.lastIndex) =>
      logTo([])(restorer.stage({ history: given.history, at: "latest" }, owner, lastIndex)),
    finish: logTo(given.log)(restorer.finish)
  }
}

test("the setting is spent before the restored node starts, and a restart does not use it again", (given) =>
  Effect.gen(function* () {
    const restore = `${given.history}@${given.states[0]!.index}`
    const written = yield* Effect.gen(function* () {
      const { chain } = yield* given.start("new", { restore })
      expect(yield* given.isSpent).toBe(true)
      const marker = given.store.get(Keys.toContinuedKey(given.history))
      expect(yield* Stream.mkString(Stream.decodeText(marker))).toBe(String(given.lastIndex))
      expect(yield* chain.state()).toEqual(given.states[0])
      return yield* Effect.andThen(chain.Add({ value: 3 }), chain.state())
    }).pipe(Effect.scoped)
    expect(yield* (yield* given.start("new", { restore })).chain.state()).toEqual(written)
    expect(given.log.filter((line) => line.includes("has not restored"))).toEqual([])
  }))

test("a node that dies before it has written the marker finishes its restore, even without the setting", (given) =>
  Effect.gen(function* () {
    yield* stopAtMarker(given)
    expect(yield* given.isSpent).toBe(false)
    const { chain } = yield* given.start("new")
    expect(yield* given.isSpent).toBe(true)
    expect(yield* chain.state()).toEqual(given.states[1])
  }))

test("a node that dies after it has written the marker does not lose its restore", (given) =>
  Effect.gen(function* () {
    const { finish, stage } = makeRestorer(given)
    yield* Effect.andThen(stage(), finish)
    expect(yield* given.isSpent).toBe(true)
    expect(yield* (yield* given.start("new", { restore: given.history })).chain.state()).toEqual(
      given.states[1]
    )
  }))

test("a staged restore is durable before its installation begins", (given) =>
  Effect.gen(function* () {
    const disk = yield* Fsyncs.watch(given.root, /^lost|store\.(lock|owner)/)
    yield* makeRestorer(given).stage()
    expect(disk.unsynced()).toMatchObject({ created: [], written: [] })
  }))

test("a restore is discarded if its history has grown, or was restored by others, during the replay", (given) =>
  Effect.gen(function* () {
    const { finish, stage } = makeRestorer(given)
    expect((yield* Effect.flip(stage(given.lastIndex - 1))).message).toContain("grew")
    yield* given.store.put(Keys.toContinuedKey(given.history), Stream.empty)
    expect((yield* Effect.flip(stage())).message).toContain("Another cluster has restored")
    expect(yield* finish).toBe(false)
  }))

test("a restore does not finish while the archive accepts its marker without storing it", (given) =>
  Effect.gen(function* () {
    const { finish, stage } = makeRestorer(given, { ...given.store, put: () => Effect.void })
    yield* stage()
    const hasWarned = until(Effect.sync(() => given.log.some((line) => line.includes("does not list it"))))
    expect(yield* Effect.raceFirst(finish, Effect.as(hasWarned, "waits"))).toBe("waits")
  }))

test("a node that cannot read its unfinished restore does not start", (given) =>
  Effect.gen(function* () {
    writeFileSync(`${given.root}/lost/.restored`, "")
    expect((yield* Effect.flip(given.start("lost"))).message).toContain(".restored")
  }))

test("a node with data ignores the setting, and warns that it is not spent", (given) =>
  Effect.gen(function* () {
    const { chain } = yield* given.start("lost", { restore: `${given.history}@${given.states[0]!.index}` })
    expect(yield* chain.state()).toEqual(given.states[1])
    yield* until(
      Effect.sync(() =>
        given.log.some((line) => line.includes("which this running cluster has not restored"))
      )
    )
    expect(yield* given.isSpent).toBe(false)
  }))

test("only the lowest member restores, and is not ready until the other one is a voter, also after a restart", (given) =>
  Effect.gen(function* () {
    const options = { size: 2, restore: given.history }
    const [marking, resume] = [yield* Deferred.make<void>(), yield* Deferred.make<void>()]
    const through = intercept(given.store, (request, name) =>
      name.includes("continued.marker")
        ? Effect.andThen(
            Deferred.succeed(marking, undefined),
            Effect.andThen(Deferred.await(resume), request)
          )
        : request
    )
    const [one, two] = [yield* Scope.fork(yield* Effect.scope), yield* Scope.fork(yield* Effect.scope)]
    const starting = yield* Effect.forkChild(Scope.provide(given.start("n1", { ...options, through }), one))
    yield* Scope.provide(given.start("n2", { ...options, nodeId: "n2" }), two)
    yield* Deferred.await(marking)
    yield* Scope.close(two, Exit.void)
    yield* Deferred.succeed(resume, undefined)
    const restored = yield* Fiber.join(starting)
    yield* restored.node.catchUp
    expect(yield* Effect.isSuccess(restored.node.ready)).toBe(false)
    yield* Scope.close(one, Exit.void)

    const { node } = yield* given.start("n1", options)
    yield* node.catchUp
    expect(yield* Effect.isSuccess(node.ready)).toBe(false)
    const { chain } = yield* given.start("n2", { ...options, nodeId: "n2" })
    yield* until(Effect.isSuccess(node.ready))
    expect((yield* node.status).membership.voters).toHaveLength(2)
    expect(yield* chain.state()).toEqual(given.states[1])
    yield* until(Effect.sync(() => readdirSync(`${given.root}/n1`).every((name) => !name.startsWith("."))))
  }))

test("a restore whose replay meets no digest logs that it was not checked", (given) =>
  Effect.gen(function* () {
    yield* given.start("new", { restore: given.history })
    expect(given.log.join()).toMatch(/The replay after the backup at index \d+ was not checked/)
  }))

test("a restore logs up to which index its replay was checked", (given) =>
  Effect.gen(function* () {
    const readCheckedIndex = Archive.export(given.store, { at: "latest", machines: [Chain] }).pipe(
      Effect.map(({ checkedIndex }) => checkedIndex),
      Effect.scoped,
      Effect.provide(layerDigest)
    )
    yield* Effect.gen(function* () {
      const { chain } = yield* given.start("lost", { config: { consistencyCheckInterval: 50 } })
      const isChecked = Effect.map(readCheckedIndex, (index) => index !== undefined)
      yield* until(Effect.andThen(chain.Add({ value: 3 }), isChecked))
    }).pipe(Effect.scoped)
    const checkedIndex = yield* readCheckedIndex
    yield* given.start("new", { restore: given.history })
    expect(given.log.join()).toContain(`hashes of the state up to index ${checkedIndex} of `)
  }))
