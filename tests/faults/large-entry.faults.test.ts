/** Heartbeats wait behind a large entry for longer than the default election timeout. */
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

for (const hasTls of [false, true])
  Command.scenario(
    `real processes replicate 900 KB through a throttling proxy without an election, ${hasTls ? "with" : "without"} TLS`,
    () =>
      Effect.gen(function* () {
        const root = yield* Command.temporaryDirectory
        const [listen, proxies, http] = yield* Effect.all([
          Command.addresses,
          Command.addresses,
          Command.addresses
        ])
        const authority = new Authority()
        for (const id of nodeIds) {
          yield* startProxy(proxies[id], listen[id], { bytesPerSecond: 600_000 })
          const { caFile, certFile, keyFile } = authority.issue(root, { name: id })
          const node = yield* Command.start([
            ...["serve", "--node-id", id, "--directory", `${root}/data-${id}`],
            ...["--listen", listen[id], "--http", http[id]],
            ...nodeIds.flatMap((member) => ["--member", `${member}=${proxies[member]}`]),
            ...(hasTls ? ["--tls-cert", certFile, "--tls-key", keyFile, "--tls-ca", caFile] : [])
          ])
          yield* node.waitForOutput(/ ready: /)
        }

        const own = authority.issue(root, { name: "me" })
        const [ca, cert, key] = [own.caFile, own.certFile, own.keyFile].map((file) => readFileSync(file))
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
        const settle = Effect.repeat(Effect.delay(statuses, "100 millis"), {
          until: (all) =>
            all.every(
              ({ appliedIndex, health }) => health.state === "Healthy" && appliedIndex === all[0].lastIndex
            )
        })

        const { leader, term } = (yield* settle)[0]
        for (let write = 0; write < 3; write++) {
          const body = HttpBody.uint8Array(randomBytes(900_000))
          const [took, response] = yield* Effect.timed(
            client.put(`${urlOf(leader as NodeId)}/kv/large`, { body })
          )
          assert.equal(response.status, 200, yield* response.text)
          assert.isAbove(Duration.toMillis(took), 1000, "the entry has bypassed the proxies")
          for (const status of yield* settle) assert.include(status, { leader, term })
        }
      })
  )
