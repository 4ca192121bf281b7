/**
 * Tests how much of its compacted log a node _retains_ on disk, so that a peer can catch up without a
 * snapshot. The amount should be about twice the size of the state (docs/concepts/catching-up.md).
 *
 * Each kind of state in `kinds` reports its size in its own way, and a SQL machine does so only on real
 * files. So the three nodes use real files, with a transport in memory. The tests look at what a node asks
 * its store to retain, because what the store then does retain depends on the host's free space.
 */
import { rmSync } from "node:fs"
import { join } from "node:path"
import { RaftStorage, type Retention } from "@effect-raft/core/RaftStorage"
import { RaftTransport } from "@effect-raft/core/RaftTransport"
import { RaftTrace } from "@effect-raft/core/internal/raft/trace/RaftTrace"
import { MemoryTransport } from "@effect-raft/core/unstable"
import * as FileStorage from "@effect-raft/storage-file/FileStorage"
import { assert } from "@effect/vitest"
import { Effect, Exit, Layer, Scope } from "effect"
import * as Command from "../../../tests/support/Command.ts"
import * as LongTimeouts from "../../../tools/vitest/LongTimeouts.ts"
import { kinds, MiB, stateBytes } from "./support/SlowLink.ts"

const members = { n1: "n1", n2: "n2", n3: "n3" }
const config = { ...LongTimeouts.config, maxRetainedBytes: 1024 * MiB }

/** The size that a node assumes for a storage engine that does not report its own. */
const assumedStateBytes = 64 * MiB

/** The writes go to this many keys in turn. Once each has been written, the state has `stateBytes`. */
const keyCount = 32

/**
 * The file storage, with a spy on `retain`. A starting node calls that with a function, which the store can
 * ask at any time how much to retain. `onRetain` gets the same function.
 */
const layerObservedStorage = (directory: string, onRetain: (wanted: () => Retention) => void) =>
  Layer.effect(
    RaftStorage,
    RaftStorage.useSync(({ open }) => ({
      open: (owner) =>
        Effect.map(open(owner), (store) => ({
          ...store,
          entries: {
            ...store.entries,
            retain: (wanted) => {
              onRetain(wanted)
              store.entries.retain(wanted)
            }
          }
        }))
    }))
  ).pipe(Layer.provide(FileStorage.layer({ directory })))

for (const [name, startKind] of Object.entries(kinds))
  Command.scenario(
    `with ${name}, a node asks to retain about twice the state's size, also after a restart and after losing its data`,
    () =>
      Effect.gen(function* () {
        const root = yield* Command.temporaryDirectory
        const transport = yield* MemoryTransport.make

        /**
         * Starts a node, and waits until it is healthy. `disk` is the data of a fake storage engine, which a
         * restart must pass on. The other kinds of state ignore it.
         */
        const start = Effect.fnUntraced(function* (nodeId: string, disk: { position?: string } = {}) {
          const scope = yield* Scope.fork(yield* Effect.scope)
          const seen = {
            /** The least that the node has wanted to retain since this start. */
            leastBytes: Infinity,
            /** The index up to which its log is compacted. */
            compactedIndex: 0
          }
          /** Returns what the node wants to retain now. It is set when the node calls `retain`. */
          let wanted: (() => Retention) | undefined
          const updateLeastBytes = () => {
            seen.leastBytes = Math.min(seen.leastBytes, wanted?.().bytes ?? Infinity)
          }
          const storage = layerObservedStorage(join(root, nodeId), (given) => {
            wanted = given
            updateLeastBytes()
          })
          const running = yield* startKind({ nodeId, members, config }, disk).pipe(
            Scope.provide(scope),
            Effect.provide(yield* Layer.buildWithScope(storage, scope)),
            Effect.provideService(RaftTransport, transport),
            // `onTurn` is called each time that the node has processed a batch of events.
            Effect.provideService(RaftTrace, () => ({
              onTurn: ({ after }) => {
                seen.compactedIndex = after.log.base.index
                updateLeastBytes()
              }
            }))
          )
          yield* Command.until(Effect.map(running.node.status, ({ health }) => health.state === "Healthy"))
          return { ...running, nodeId, disk, seen, wanted: wanted!, stop: Scope.close(scope, Exit.void) }
        })

        const sizeBytes = name === "an engine of unknown size" ? assumedStateBytes : stateBytes
        const assertTwiceTheState = (bytes: number, when: string) =>
          assert.closeTo(bytes / sizeBytes, 2, 0.3, when)

        // Start the cluster.
        const nodes = yield* Effect.forEach(Object.keys(members), (id) => start(id), { concurrency: 3 })
        const { leader: leaderId } = yield* nodes[0]!.node.status
        const leader = nodes.find(({ nodeId }) => nodeId === leaderId)!
        const follower = nodes.find(({ nodeId }) => nodeId !== leaderId)!

        // Write until every node has a snapshot from well after the state reached its full size. All nodes
        // apply each write before the next one, so that none falls behind.
        for (let count = 0; nodes.some(({ seen }) => seen.compactedIndex < 2 * keyCount); count++) {
          yield* leader.write(count % keyCount)
          const { lastIndex } = yield* leader.node.status
          for (const { node } of nodes)
            while ((yield* node.status).appliedIndex < lastIndex) yield* Effect.sleep(1)
        }
        assertTwiceTheState(follower.wanted().bytes, "after the writes")
        assert.strictEqual(follower.wanted().maxBytes, config.maxRetainedBytes)

        // Restart the follower. If it asked for less even briefly, while it loads its state, the store could
        // delete entries.
        yield* follower.stop
        const restarted = yield* start(follower.nodeId, follower.disk)
        assertTwiceTheState(restarted.seen.leastBytes, "the least during a restart")
        assertTwiceTheState(restarted.wanted().bytes, "after a restart")

        // Delete the follower's data, so that it is rebuilt from a snapshot of the leader.
        yield* restarted.stop
        rmSync(join(root, follower.nodeId), { recursive: true })
        const rebuilt = yield* start(follower.nodeId)
        assertTwiceTheState(rebuilt.wanted().bytes, "after a rebuild")
        // A leader retains everything while a peer is catching up, and must return to the usual amount.
        assertTwiceTheState(leader.wanted().bytes, "at the leader, after a rebuild")

        // Restart the rebuilt follower.
        yield* rebuilt.stop
        const restartedAgain = yield* start(follower.nodeId, rebuilt.disk)
        assertTwiceTheState(restartedAgain.seen.leastBytes, "the least during a restart after a rebuild")
        assertTwiceTheState(restartedAgain.wanted().bytes, "after a rebuild and a restart")
      })
  )
