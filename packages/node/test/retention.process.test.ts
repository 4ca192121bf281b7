/**
 * Each kind of state reports its size in its own way, and SQL does so only on real files. These tests look at
 * what a node asks of its store, because what the store then retains depends on the host's free space.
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

const layerObserved = (directory: string, onRetain: (wanted: () => Retention) => void) =>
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

for (const [name, kind] of Object.entries(kinds))
  Command.scenario(`${name} asks to retain about twice its size, also after a restart and a rebuild`, () =>
    Effect.gen(function* () {
      const [root, transport] = [yield* Command.temporaryDirectory, yield* MemoryTransport.make]
      const start = Effect.fnUntraced(function* (nodeId: string, disk: { position?: string } = {}) {
        const scope = yield* Scope.fork(yield* Effect.scope)
        const seen = { leastBytes: Infinity, baseIndex: 0 }
        let wanted: (() => Retention) | undefined
        const sample = () => (seen.leastBytes = Math.min(seen.leastBytes, wanted?.().bytes ?? Infinity))
        const storage = layerObserved(join(root, nodeId), (given) => {
          wanted = given
          sample()
        })
        const running = yield* kind({ nodeId, members, config }, disk).pipe(
          Scope.provide(scope),
          Effect.provide(yield* Layer.buildWithScope(storage, scope)),
          Effect.provideService(RaftTransport, transport),
          Effect.provideService(RaftTrace, () => ({
            onTurn: ({ after }) => {
              seen.baseIndex = after.log.base.index
              sample()
            }
          }))
        )
        yield* Command.until(Effect.map(running.node.status, ({ health }) => health.state === "Healthy"))
        return { ...running, nodeId, disk, seen, wanted: wanted!, stop: Scope.close(scope, Exit.void) }
      })
      const sizeBytes = name === "an engine of unknown size" ? 64 * MiB : stateBytes
      const assertTwice = (bytes: number, when: string) => assert.closeTo(bytes / sizeBytes, 2, 0.3, when)

      const nodes = yield* Effect.forEach(Object.keys(members), (id) => start(id), { concurrency: 3 })
      const { leader: leaderId } = yield* nodes[0]!.node.status
      const leader = nodes.find(({ nodeId }) => nodeId === leaderId)!
      const follower = nodes.find(({ nodeId }) => nodeId !== leaderId)!
      // The state has its full size after 32 writes.
      for (let count = 0; nodes.some(({ seen }) => seen.baseIndex < 64); count++) {
        yield* leader.write(count % 32)
        const { lastIndex } = yield* leader.node.status
        for (const { node } of nodes)
          while ((yield* node.status).appliedIndex < lastIndex) yield* Effect.sleep(1)
      }
      assertTwice(follower.wanted().bytes, "after the writes")
      assert.strictEqual(follower.wanted().maxBytes, config.maxRetainedBytes)

      yield* follower.stop
      const restarted = yield* start(follower.nodeId, follower.disk)
      assertTwice(restarted.seen.leastBytes, "the least during a restart")
      assertTwice(restarted.wanted().bytes, "after a restart")

      yield* restarted.stop
      rmSync(join(root, follower.nodeId), { recursive: true })
      const rebuilt = yield* start(follower.nodeId)
      assertTwice(rebuilt.wanted().bytes, "after a rebuild")
      assertTwice(leader.wanted().bytes, "at the leader, after a rebuild")

      yield* rebuilt.stop
      const last = yield* start(follower.nodeId, rebuilt.disk)
      assertTwice(last.seen.leastBytes, "the least during a restart after a rebuild")
      assertTwice(last.wanted().bytes, "after a rebuild and a restart")
    })
  )
