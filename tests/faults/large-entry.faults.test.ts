/**
 * Tests that a large entry on a slow link causes no election. The leader's heartbeats wait behind the entry
 * for longer than the default election timeout of 500 ms, and the followers must not take the leader for
 * dead.
 *
 * The nodes are real processes, which reach each other through proxies that limit the bandwidth.
 */
import { randomBytes } from "node:crypto"
import type { Status } from "@effect-raft/node/Admin"
import { Authority } from "@effect-raft/test-certificates/Authority"
import * as NodeHttpClient from "@effect/platform-node/NodeHttpClient"
import { readFileSync } from "node:fs"
import { assert } from "@effect/vitest"
import { Duration, Effect } from "effect"
import { HttpBody } from "effect/http"
import * as Command from "../support/Command.ts"
import { startProxy } from "../support/ThrottlingProxy.ts"

const nodeIds = ["n1", "n2", "n3"] as const
type NodeId = (typeof nodeIds)[number]

// A value takes 1.5 seconds to pass a link, which is three election timeouts.
const valueBytes = 900_000
const bytesPerSecond = 600_000
/** A write that is faster than this cannot have been throttled. */
const minWriteMillis = 1000

for (const hasTls of [false, true])
  Command.scenario(
    `real processes replicate 900 KB through a throttling proxy without an election, ${hasTls ? "with" : "without"} TLS`,
    () =>
      Effect.gen(function* () {
        // Start the nodes. Each member's address is that of the proxy in front of it.
        const root = yield* Command.temporaryDirectory
        const [listen, proxies, http] = yield* Effect.all([
          Command.addresses,
          Command.addresses,
          Command.addresses
        ])
        const testCa = new Authority()
        for (const id of nodeIds) {
          yield* startProxy(proxies[id], listen[id], { bytesPerSecond })
          const { caFile, certFile, keyFile } = testCa.issue(root, { name: id })
          const node = yield* Command.start([
            ...["serve", "--node-id", id, "--directory", `${root}/data-${id}`],
            ...["--listen", listen[id], "--http", http[id]],
            ...nodeIds.flatMap((member) => ["--member", `${member}=${proxies[member]}`]),
            ...(hasTls ? ["--tls-cert", certFile, "--tls-key", keyFile, "--tls-ca", caFile] : [])
          ])
          yield* node.waitForOutput(/ ready: /)
        }

        // Make an HTTP client with a certificate from the same CA. It talks to the nodes without a proxy.
        const clientFiles = testCa.issue(root, { name: "me" })
        const [ca, cert, key] = [clientFiles.caFile, clientFiles.certFile, clientFiles.keyFile].map((file) =>
          readFileSync(file)
        )
        const client = yield* Effect.provideServiceEffect(
          NodeHttpClient.makeNodeHttp,
          NodeHttpClient.HttpAgent,
          NodeHttpClient.makeAgent({ ca, cert, key })
        )
        const urlOf = (id: NodeId) => `${hasTls ? "https" : "http"}://${http[id]}`
        const statuses = Effect.forEach(nodeIds, (id) =>
          client.get(`${urlOf(id)}/status`).pipe(
            Effect.flatMap(({ text }) => text),
            Effect.map((text) => JSON.parse(text) as Status)
          )
        )
        /** Waits until all nodes are healthy and have applied the whole log of n1. Returns their statuses. */
        const awaitSettled = Effect.repeat(Effect.delay(statuses, "100 millis"), {
          until: (all) =>
            all.every(
              ({ appliedIndex, health }) => health.state === "Healthy" && appliedIndex === all[0].lastIndex
            )
        })

        // After each of three large writes, all nodes must still have the same leader and term.
        const { leader, term } = (yield* awaitSettled)[0]
        for (let write = 0; write < 3; write++) {
          const body = HttpBody.uint8Array(randomBytes(valueBytes))
          const [took, response] = yield* Effect.timed(
            client.put(`${urlOf(leader as NodeId)}/kv/large`, { body })
          )
          assert.equal(response.status, 200, yield* response.text)
          assert.isAbove(Duration.toMillis(took), minWriteMillis, "the entry has bypassed the proxies")
          for (const status of yield* awaitSettled) assert.include(status, { leader, term })
        }
      })
  )
