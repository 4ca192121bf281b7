/**
 * Tests how an empty node with the setting `restore` restores a _history_, the backups and log that a lost
 * cluster has archived. The nodes run on real files and in real time. The transport and the object store are
 * in memory. The state machine, `Chain`, hashes the numbers that are written to it.
 *
 * A restore has these steps (see `Restorer`):
 *
 * 1. `stage` replays the history into the hidden folder `.restored` in the node's directory.
 * 2. `finish` moves the files into place, and writes a _marker_ object into the archive. The setting is then
 *    _spent_: it never restores that history again.
 * 3. The node starts on the restored files. It is ready once the other members have become voters.
 */
import { readdirSync, writeFileSync } from "node:fs"
import { RaftTransport, StateMachine } from "@effect-raft/core"
import { ClusterName, GroupId, NodeId } from "@effect-raft/core/Identity"
import { RaftNode } from "@effect-raft/core/RaftNode"
import { KvMachine } from "@effect-raft/kv/KvMachine"
import * as Archived from "@effect-raft/node/internal/Archived"
import { FileStorage } from "@effect-raft/storage-file"
import * as NodeFileSystem from "@effect/platform-node/NodeFileSystem"
import { describe, expect, it } from "@effect/vitest"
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

/** Polls `condition` until it holds. If it never does, the test times out. */
const until = <E>(condition: Effect.Effect<boolean, E>) =>
  Effect.repeat(condition, { until: (holds) => holds, schedule: Schedule.spaced(10) })

interface StartOptions {
  readonly config?: { readonly consistencyCheckInterval?: number }
  readonly nodeId?: string
  /** The number of bootstrap members, 1 or 2. */
  readonly size?: number
  readonly restore?: string | undefined
  /** A wrapper with faults, through which the node reaches the object store. */
  readonly through?: ObjectStore.Service
}

/**
 * Runs a cluster of one node that archives two writes, and stops it. Its data stays in the folder "old". A
 * node that a test starts in any other folder is empty.
 */
const setUp = Effect.gen(function* () {
  const root = yield* FileSystem.FileSystem.use((fs) => fs.makeTempDirectoryScoped())
  const store = yield* ObjectStore.makeMemory
  const transport = Layer.succeedContext(yield* Layer.build(RaftTransport.layerMemory))
  const log: Array<string> = []
  /** Starts a node in `root/folder`, which runs until the Scope closes. */
  const start = (
    folder: string,
    { config = {}, nodeId = "n1", restore, size = 1, through = store }: StartOptions = {}
  ) => {
    const members = Object.fromEntries(["n1", "n2"].slice(0, size).map((id) => [id, `memory:${id}`]))
    const directory = `${root}/${folder}`
    // A restore normally waits until the history has not grown for about 10 seconds.
    const quietMillis = 0
    const archive = makeOn(through, { restore, interval: 10 }, quietMillis)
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
  const { finalState, stateAfterFirstWrite } = yield* Effect.gen(function* () {
    const { chain, node } = yield* start("old")
    // Wait for the first backup, so that the writes come after it and a restore has to replay them.
    yield* until(Effect.map(node.status, ({ archive }) => archive?.lagMillis === 0))
    yield* chain.Add({ value: 1 })
    const stateAfterFirstWrite = yield* chain.state()
    yield* chain.Add({ value: 2 })
    return { stateAfterFirstWrite, finalState: yield* chain.state() }
  }).pipe(Effect.scoped)
  const history = (yield* listHistories(store))[0]!.name
  const isSpent = Effect.map(listAll(store, Keys.toContinuedKey(history)), ({ length }) => length > 0)
  const { lastIndex } = (yield* Archive.list(store))[0]!.span!
  const hasLogged = (text: string) => Effect.sync(() => log.some((line) => line.includes(text)))
  return { finalState, hasLogged, history, isSpent, lastIndex, log, root, start, stateAfterFirstWrite, store }
})

type Given = Effect.Success<typeof setUp>

/** A test that gets a `setUp` of its own. */
const test = <E>(name: string, body: (given: Given) => Effect.Effect<void, E, Scope.Scope>) =>
  it.live(name, () => Effect.provide(Effect.flatMap(setUp, body), NodeFileSystem.layer))

/** Whether a request, as `intercept` names it, concerns the marker of a restore. */
const isForMarker = (requestName: string) => requestName.includes("continued.marker")

/** Wraps a store so that it refuses the marker. `awaitRetry` waits for the second attempt to write it. */
const refuseMarker = (store: ObjectStore.Service) => {
  let attempts = 0
  const refuse = Effect.suspend(() => {
    attempts += 1
    return unavailable
  })
  return {
    through: intercept(store, (request, name) => (isForMarker(name) ? refuse : request)),
    awaitRetry: until(Effect.sync(() => attempts >= 2))
  }
}

/** Wraps a store so that a node is held up just before it writes the marker, until `release` runs. */
const holdMarker = Effect.fnUntraced(function* (store: ObjectStore.Service) {
  const reached = yield* Deferred.make<void>()
  const released = yield* Deferred.make<void>()
  const hold = Effect.andThen(Deferred.succeed(reached, undefined), Deferred.await(released))
  return {
    through: intercept(store, (request, name) =>
      isForMarker(name) ? Effect.andThen(hold, request) : request
    ),
    awaitHeld: Deferred.await(reached),
    release: Deferred.succeed(released, undefined)
  }
})

/** The steps of a restore into the folder "new", without a node, so that a test can stop between them. */
const makeRestorer = (given: Given, store = given.store) => {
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
    /** `lastIndex` is where the history ended when the node decided to restore it. */
    stage: ({ lastIndex } = { lastIndex: given.lastIndex }) =>
      logTo([])(
        restorer.stage({ history: given.history, at: "latest" }, owner, {
          endIndex: lastIndex,
          laterHistory: undefined
        })
      ),
    /** Finishes the staged restore, and returns whether there was one. */
    finish: logTo(given.log)(restorer.finish)
  }
}

describe("the setting restore", () => {
  test("the setting is spent before the restored node starts, and a restart does not use it again", (given) =>
    Effect.gen(function* () {
      // Restore the state after the first write, and make a new write on top of it.
      const restore = `${given.history}@${given.stateAfterFirstWrite.index}`
      const written = yield* Effect.gen(function* () {
        const { chain } = yield* given.start("new", { restore })
        expect(yield* given.isSpent).toBe(true)
        // The marker has the index at which the history ends, whichever state was restored.
        const marker = given.store.get(Keys.toContinuedKey(given.history))
        expect(yield* Stream.mkString(Stream.decodeText(marker))).toBe(String(given.lastIndex))
        expect(yield* chain.state()).toEqual(given.stateAfterFirstWrite)
        yield* chain.Add({ value: 3 })
        return yield* chain.state()
      }).pipe(Effect.scoped)

      // A restart with the same setting keeps that write, and does not warn that the setting is still in
      // force.
      const restarted = yield* given.start("new", { restore })
      expect(yield* restarted.chain.state()).toEqual(written)
      expect(given.log.filter((line) => line.includes("has not restored"))).toEqual([])
    }))

  for (const { pointOf, paused, title } of [
    {
      title: "an earlier state starts with its schedule paused, and the log says how to resume it",
      pointOf: (given: Given) => `@${given.stateAfterFirstWrite.index}`,
      paused: "All"
    },
    { title: "the latest state starts with its schedule running", pointOf: () => "" },
    {
      title: "the latest state starts with its schedule running, even if it is named by its index",
      pointOf: (given: Given) => `@${given.lastIndex}`
    }
  ])
    test(title, (given) =>
      Effect.gen(function* () {
        const { chain, node } = yield* given.start("new", { restore: given.history + pointOf(given) })
        // The read waits until the node has loaded the restored state.
        yield* chain.state()
        expect((yield* node.status).machines[0]!.schedule.paused).toBe(paused)
        expect(yield* given.hasLogged("then run `effect-raft schedule resume`")).toBe(paused !== undefined)
      })
    )

  test("an earlier state of the key-value store alone starts without any pause", (given) =>
    Effect.gen(function* () {
      const store = yield* ObjectStore.makeMemory
      const startStore = (folder: string, restore?: string) => {
        const place = { nodeId: "n1", members: { n1: "memory:n1" } }
        const directory = `${given.root}/${folder}`
        const quietMillis = 0
        const archive = makeOn(store, { restore, interval: 10 }, quietMillis)
        const node = Archived.layer(KvMachine, { ...place, archive, directory }, (wrap) =>
          Layer.provide(wrap(StateMachine.layer(KvMachine, { ...place, config: LongTimeouts.soleConfig })), [
            RaftTransport.layerMemory,
            FileStorage.layer({ directory })
          ])
        )
        return Effect.map(logTo([])(Layer.build(node)), Context.get(RaftNode))
      }
      const earlierIndex = yield* Effect.gen(function* () {
        const node = yield* startStore("old-store")
        yield* until(Effect.map(node.status, ({ archive }) => archive?.lagMillis === 0))
        // Each of these calls writes an entry that changes nothing.
        yield* node.resumeSchedule()
        const { commitIndex } = yield* node.status
        yield* node.resumeSchedule()
        return commitIndex
      }).pipe(Effect.scoped)

      const [history] = yield* listHistories(store)
      const restored = yield* startStore("new-store", `${history!.name}@${earlierIndex}`)
      yield* until(Effect.map(restored.status, ({ role }) => role === "Leader"))
      expect(yield* restored.resumeSchedule()).toEqual({ resumed: false, stillPaused: [] })
    }))

  test("a second restore of the latest state starts paused, but a restore of the first one's history does not", (given) =>
    Effect.gen(function* () {
      /** Restores a history into an empty folder, archives a write, and stops. Returns the new history. */
      const restoreAndStop = Effect.fnUntraced(function* (folder: string, restore: string) {
        const { chain, node } = yield* given.start(folder, { restore })
        yield* chain.Add({ value: 3 })
        yield* until(Effect.map(node.status, ({ archive }) => archive?.lagMillis === 0))
        const status = yield* node.status
        const history = Keys.toHistory({ ...status, clusterId: status.clusterId! })
        return { history, paused: status.machines[0]!.schedule.paused }
      }, Effect.scoped)

      const first = yield* restoreAndStop("first", given.history)
      const restoreOfFirst = yield* restoreAndStop("restore-of-first", first.history)
      expect(restoreOfFirst.paused).toBeUndefined()

      yield* given.store.delete(Keys.toContinuedKey(given.history))
      const second = yield* restoreAndStop("second", given.history)
      expect(second.paused).toBe("All")
      expect(given.log.join()).toContain(`because the cluster of the history ${first.history} has run since`)
    }))

  test("a node with data refuses a setting for an earlier state, and warns of one for its latest state", (given) =>
    Effect.gen(function* () {
      const earlier = `${given.history}@${given.stateAfterFirstWrite.index}`
      const refused = yield* Effect.flip(Effect.scoped(given.start("old", { restore: earlier })))
      expect(refused).toMatchObject({ _tag: "InvalidOptions", option: "restore" })

      const { chain } = yield* given.start("old", { restore: given.history })
      expect(yield* chain.state()).toEqual(given.finalState)
      yield* until(given.hasLogged("which this running cluster has not restored"))
      expect(yield* given.isSpent).toBe(false)
    }))

  test("only the lowest member restores, and is not ready until the other one is a voter, even after a restart", (given) =>
    Effect.gen(function* () {
      const options = { size: 2, restore: given.history }
      const marker = yield* holdMarker(given.store)

      // A restore begins only if both members are up and empty. n2 then stops, before it could join.
      const scopeOfN1 = yield* Scope.fork(yield* Effect.scope)
      const scopeOfN2 = yield* Scope.fork(yield* Effect.scope)
      const startingN1 = yield* Effect.forkChild(
        Scope.provide(given.start("n1", { ...options, through: marker.through }), scopeOfN1)
      )
      yield* Scope.provide(given.start("n2", { ...options, nodeId: "n2" }), scopeOfN2)
      yield* marker.awaitHeld
      yield* Scope.close(scopeOfN2, Exit.void)
      yield* marker.release

      // n1, whose id sorts first, has restored. As the only voter it can serve a read, but it is not ready.
      const restored = yield* Fiber.join(startingN1)
      yield* restored.node.catchUp
      expect(yield* Effect.isSuccess(restored.node.ready)).toBe(false)

      // A restart doesn't make it ready either.
      yield* Scope.close(scopeOfN1, Exit.void)
      const { node } = yield* given.start("n1", options)
      yield* node.catchUp
      expect(yield* Effect.isSuccess(node.ready)).toBe(false)

      // n2 joins and becomes a voter. n1 is then ready, and removes the hidden folders of its restore.
      const { chain } = yield* given.start("n2", { ...options, nodeId: "n2" })
      yield* until(Effect.isSuccess(node.ready))
      expect((yield* node.status).membership.voters).toHaveLength(2)
      expect(yield* chain.state()).toEqual(given.finalState)
      yield* until(Effect.sync(() => readdirSync(`${given.root}/n1`).every((name) => !name.startsWith("."))))
    }))
})

describe("a restore that is interrupted", () => {
  test("a node that dies before it has written the marker finishes its restore, even without the setting", (given) =>
    Effect.gen(function* () {
      // The archive refuses the marker. The node is still starting when the race ends it.
      const { awaitRetry, through } = refuseMarker(given.store)
      const start = Effect.scoped(given.start("new", { restore: given.history, through }))
      const winner = yield* Effect.raceFirst(Effect.as(start, "started"), Effect.as(awaitRetry, "retried"))
      expect(winner).toBe("retried")
      expect(yield* given.isSpent).toBe(false)

      const { chain } = yield* given.start("new")
      expect(yield* given.isSpent).toBe(true)
      expect(yield* chain.state()).toEqual(given.finalState)
    }))

  test("a node that dies after it has written the marker does not lose its restore", (given) =>
    Effect.gen(function* () {
      const { finish, stage } = makeRestorer(given)
      yield* stage()
      yield* finish
      expect(yield* given.isSpent).toBe(true)
      const { chain } = yield* given.start("new", { restore: given.history })
      expect(yield* chain.state()).toEqual(given.finalState)
    }))

  test("a staged restore is durable before its files are moved into place", (given) =>
    Effect.gen(function* () {
      // `Fsyncs` tells what a power failure could undo. The old node's folder and the lock files don't
      // matter.
      const disk = yield* Fsyncs.watch(given.root, /^old|store\.(lock|owner)/)
      yield* makeRestorer(given).stage()
      expect(disk.unsynced()).toMatchObject({ created: [], written: [] })
    }))

  test("a node that cannot read its unfinished restore does not start", (given) =>
    Effect.gen(function* () {
      // A file in place of the folder cannot be listed.
      writeFileSync(`${given.root}/old/.restored`, "")
      expect((yield* Effect.flip(given.start("old"))).message).toContain(".restored")
    }))
})

describe("a restore that must not finish", () => {
  test("a restore is discarded if its history has grown, or was restored by others, during the replay", (given) =>
    Effect.gen(function* () {
      const { finish, stage } = makeRestorer(given)
      // To a restorer that has seen an earlier end, the history seems to have grown.
      expect((yield* Effect.flip(stage({ lastIndex: given.lastIndex - 1 }))).message).toContain("grew")

      // Another cluster writes the marker.
      yield* given.store.put(Keys.toContinuedKey(given.history), Stream.empty)
      expect((yield* Effect.flip(stage())).message).toContain("Another cluster has restored")

      // Neither attempt has left a staged restore.
      expect(yield* finish).toBe(false)
    }))

  test("a restore does not finish while the archive accepts its marker without storing it", (given) =>
    Effect.gen(function* () {
      const { finish, stage } = makeRestorer(given, { ...given.store, put: () => Effect.void })
      yield* stage()
      const hasWarned = until(given.hasLogged("does not list it"))
      expect(yield* Effect.raceFirst(finish, Effect.as(hasWarned, "waits"))).toBe("waits")
    }))
})

describe("the check of a restore's replay", () => {
  test("a restore logs that its replay was not checked if the archive has no digest of the state", (given) =>
    Effect.gen(function* () {
      yield* given.start("new", { restore: given.history })
      expect(given.log.join()).toMatch(/The replay after the backup at index \d+ was not checked/)
    }))

  test("a restore logs up to which index its replay was checked", (given) =>
    Effect.gen(function* () {
      /**
       * The last index at which a replay of the archive can compare its state with a digest, if there is any.
       */
      const readCheckedIndex = Archive.export(given.store, { at: "latest", machines: [Chain] }).pipe(
        Effect.map(({ checkedIndex }) => checkedIndex),
        Effect.scoped,
        Effect.provide(layerDigest)
      )

      // Run the old cluster again, with frequent consistency checks, until one of their digests is archived.
      yield* Effect.gen(function* () {
        const { chain } = yield* given.start("old", { config: { consistencyCheckInterval: 50 } })
        const isChecked = Effect.map(readCheckedIndex, (index) => index !== undefined)
        yield* until(Effect.andThen(chain.Add({ value: 3 }), isChecked))
      }).pipe(Effect.scoped)

      const checkedIndex = yield* readCheckedIndex
      yield* given.start("new", { restore: given.history })
      expect(given.log.join()).toContain(`hashes of the state up to index ${checkedIndex} of `)
    }))
})
