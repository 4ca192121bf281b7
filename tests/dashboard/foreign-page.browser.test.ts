/**
 * A page of another site in a browser that can reach a dashboard. It tries everything by which a page can
 * send something to another server, and changes nothing: neither through the dashboard of `effect-raft up`
 * nor at a node.
 */
import { once } from "node:events"
import * as http from "node:http"
import type { AddressInfo } from "node:net"
import { chromium } from "playwright-core"
import { expect, inject, test } from "vitest"
import { useCluster } from "./Cluster.ts"

const cluster = await useCluster(3)

/** What must not change. */
const stateOf = async (url: string) => {
  const status = (await (await fetch(`${url}/status`)).json()) as Record<string, unknown>
  const keys = await (await fetch(`${url}/kv?prefix=`)).text()
  return { members: status["members"], term: status["term"], leader: status["leader"], keys }
}

/** Runs in the page of the other site. Ends when every attempt has ended, whatever its result. */
const attack = async ({ target, path, body }: { target: string; path: string; body: string }) => {
  const url = target + path
  const json = { "content-type": "application/json" }
  const bodies = [body, new Blob([body], { type: "application/json" }), new TextEncoder().encode(body)]
  const requests: Array<RequestInit> = bodies.flatMap((body) =>
    (["cors", "no-cors"] as const).flatMap((mode) => [
      { method: "POST", mode, body },
      { method: "POST", mode, body, headers: json },
      { method: "POST", mode, body, credentials: "include" as const }
    ])
  )
  await Promise.allSettled([
    ...requests.map((request) => fetch(url, request)),
    fetch(`${target}/kv/foreign`, { method: "PUT", body: "1" }),
    fetch(`${target}/kv/foreign`, { method: "PUT", body: "1", mode: "no-cors" })
  ])
  navigator.sendBeacon(url, new Blob([body], { type: "application/json" }))
  navigator.sendBeacon(url, body)
  for (const enctype of ["text/plain", "application/x-www-form-urlencoded", "multipart/form-data"]) {
    const frame = document.createElement("iframe")
    frame.name = enctype
    const form = document.createElement("form")
    Object.assign(form, { action: url, method: "post", enctype, target: enctype })
    const field = document.createElement("input")
    // As text/plain, the form sends `{"_tag":"Kill","node":"n1","x":"="}`.
    Object.assign(field, { name: `${body.slice(0, -1)},"x":"`, value: '"}' })
    form.append(field)
    document.body.append(frame, form)
    const loaded = new Promise((resolve) => frame.addEventListener("load", resolve))
    form.submit()
    await loaded
    frame.remove()
    form.remove()
  }
}

test("a page of another site changes nothing, and cannot show the dashboard or the API in a frame", async () => {
  const site = http.createServer((_, response) => {
    response.setHeader("content-type", "text/html")
    response.end("<!doctype html><title>another site</title>")
  })
  site.listen(0, "127.0.0.1")
  await once(site, "listening")
  const { port } = site.address() as AddressInfo
  const browser = await chromium.launch({
    ...inject("chromium"),
    args: ["--disable-gpu", "--host-resolver-rules=MAP *.example 127.0.0.1"]
  })
  try {
    const before = await stateOf(cluster.dashboard)
    const attempts = [
      ["/faults", { _tag: "Kill", node: "n1" }],
      ["/faults", { _tag: "Cut", links: [["n1", "n2"]] }],
      ["/membership", { _tag: "Remove", nodeId: "n1" }],
      ["/leader/membership", { _tag: "Remove", nodeId: "n1" }],
      ["/leader/leadership", {}]
    ] as const
    for (const origin of [`http://127.0.0.1:${port}`, `http://evil.example:${port}`]) {
      const page = await browser.newPage()
      await page.goto(origin)
      for (const target of [cluster.dashboard, cluster.node]) {
        for (const [path, body] of attempts) {
          await page.evaluate(attack, { target, path, body: JSON.stringify(body) })
        }
        for (const shown of [`${target}/`, `${target}/docs`]) {
          await page.evaluate(async (src) => {
            const frame = document.createElement("iframe")
            frame.src = src
            document.body.append(frame)
            await new Promise((resolve) => frame.addEventListener("load", resolve))
          }, shown)
          expect(page.frames().map((frame) => frame.url())).not.toContain(shown)
        }
      }
      await page.close()
    }
    // A name of the other site that now resolves to this machine: the browser takes both for the same site.
    for (const target of [cluster.dashboard, cluster.node]) {
      const page = await browser.newPage()
      const answer = await page.goto(target.replace("127.0.0.1", "evil.example"))
      expect(answer?.status()).toBe(403)
      await page.close()
    }
    expect(await stateOf(cluster.dashboard)).toEqual(before)
  } finally {
    await browser.close()
    site.close()
  }
})
