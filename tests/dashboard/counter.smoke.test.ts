/**
 * Checks in a real browser that the dashboard also suits a state machine other than the key-value store.
 * Three nodes of a counter run in this process, with real files and TCP.
 */
import { mkdtemp, rm } from "node:fs/promises"
import { tmpdir } from "node:os"
import * as path from "node:path"
import { NodeRaft } from "@effect-raft/node"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as ManagedRuntime from "effect/ManagedRuntime"
import * as Schedule from "effect/Schedule"
import { assert } from "vitest"
import * as LongTimeouts from "../../tools/vitest/LongTimeouts.ts"
import { Counter } from "../../docs/snippets/Counter.ts"
import * as Dashboard from "@effect-raft/dashboard/Dashboard"
import { checkAccessibility, it } from "../support/Browser.ts"
import { reserveBasePort } from "./Cluster.ts"

const base = await reserveBasePort(3)

it("a counter's dashboard shows its name, nodes and writes, and mentions no keys or workflows", async ({
  onTestFinished,
  open
}) => {
  // Start the nodes. Node n has the offset n for its peers, and 100 + n for HTTP.
  const directory = await mkdtemp(path.join(tmpdir(), "effect-raft-dashboard-"))
  const address = (offset: number) => `127.0.0.1:${base + offset}`
  const members = { n1: address(1), n2: address(2), n3: address(3) }
  const nodes = [1, 2, 3].map((n) => {
    const options = {
      nodeId: `n${n}`,
      members,
      config: LongTimeouts.config,
      directory: path.join(directory, `n${n}`)
    }
    const node = NodeRaft.layer(Counter, { ...options, http: address(100 + n) })
    return ManagedRuntime.make(Layer.provideMerge(Dashboard.layer, node))
  })
  onTestFinished(async () => {
    await Promise.all(nodes.map((node) => node.dispose()))
    await rm(directory, { recursive: true })
  })
  await Promise.all(nodes.map((node) => node.context()))

  // Keep writing, so that the page has a rate and a latency to show.
  const increment = Effect.ignore(Counter.use((counter) => counter.Increment({ by: 1 })))
  nodes[0]!.runFork(Effect.repeat(increment, Schedule.spaced("20 millis")))

  // Open the dashboard of n2.
  const page = await open(`http://${address(102)}/`)
  await page.getByText("app/Counter, cluster effect-raft, seen from n2").waitFor()
  await page.getByRole("heading", { level: 1, name: /^n\d leads/ }).waitFor()
  for (const nodeId of Object.keys(members)) await page.locator(".owner b", { hasText: nodeId }).waitFor()
  const figure = (name: string) => page.locator("dl > div", { hasText: name }).locator("dd")
  await figure("writes per second")
    .filter({ hasText: /^[1-9]/ })
    .waitFor()
  await figure("p99 latency").filter({ hasText: /\d/ }).waitFor()
  assert.strictEqual(await page.getByText(/\b(key|workflow)s?\b/i).count(), 0)
  await checkAccessibility(page)
  await page.close()
})
