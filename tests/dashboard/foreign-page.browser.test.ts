/**
 * Tests the defenses against cross-site requests. Suppose that an operator visits a hostile site, in a
 * browser that can also reach a cluster. That site must not be able to change the cluster, either through the
 * dashboard of `effect-raft up` or through a node's HTTP API.
 *
 * The browser and the cluster are real. The hostile site is an empty page, in which the test runs its
 * attacks.
 */
import { once } from "node:events"
import * as http from "node:http"
import type { AddressInfo } from "node:net"
import { chromium, type Page } from "playwright-core"
import { expect, inject, test } from "vitest"
import { useCluster } from "./Cluster.ts"

const cluster = await useCluster(3)

/** Reads the parts of the cluster's state that a successful attack would change. */
const stateOf = async (url: string) => {
  const status = (await (await fetch(`${url}/status`)).json()) as Record<string, unknown>
  const keys = await (await fetch(`${url}/kv?prefix=`)).text()
  return { members: status["members"], term: status["term"], leader: status["leader"], keys }
}

/**
 * The requests that the hostile site tries to forge. Each would change the members, the term or the leader,
 * or break the cluster.
 */
const harmfulRequests = [
  ["/faults", { _tag: "Kill", node: "n1" }],
  ["/faults", { _tag: "Cut", links: [["n1", "n2"]] }],
  ["/membership", { _tag: "Remove", nodeId: "n1" }],
  ["/leader/membership", { _tag: "Remove", nodeId: "n1" }],
  ["/leader/leadership", {}]
] as const

/**
 * Tries to post the JSON text `body` to `path` at the server `target`, with `fetch`, beacons and forms. It
 * also tries to write a key. It ignores the answers, because only the cluster's state shows whether an
 * attempt has worked.
 *
 * Playwright runs this function inside the hostile page, so it can use nothing else from this file.
 */
const attack = async ({ target, path, body }: { target: string; path: string; body: string }) => {
  const url = target + path

  // Try `fetch`. The three forms of the body give the content types text/plain, application/json and none.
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

  // Try beacons.
  navigator.sendBeacon(url, new Blob([body], { type: "application/json" }))
  navigator.sendBeacon(url, body)

  // Try a form in each encoding. Its answer goes to a frame, so that the browser does not leave the page.
  for (const enctype of ["text/plain", "application/x-www-form-urlencoded", "multipart/form-data"]) {
    const frame = document.createElement("iframe")
    frame.name = enctype
    const form = document.createElement("form")
    Object.assign(form, { action: url, method: "post", enctype, target: enctype })
    const field = document.createElement("input")
    // As text/plain, a field is sent as `name=value`. This name and value make that valid JSON, with the `=`
    // in an extra property: `{"_tag":"Kill","node":"n1","x":"="}`.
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

/** Adds a frame with this URL to the page, and waits until the browser has loaded it or refused to. */
const addFrame = (page: Page, url: string) =>
  page.evaluate(async (src) => {
    const frame = document.createElement("iframe")
    frame.src = src
    document.body.append(frame)
    await new Promise((resolve) => frame.addEventListener("load", resolve))
  }, url)

test("a page of another site cannot change the cluster, or show the dashboard or the API in a frame", async () => {
  // Serve the hostile site, and start a browser in which evil.example resolves to this host.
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

    // Attack from two origins. The first differs from the targets only in its port, and the second in its
    // host name too.
    for (const origin of [`http://127.0.0.1:${port}`, `http://evil.example:${port}`]) {
      const page = await browser.newPage()
      await page.goto(origin)
      for (const target of [cluster.dashboard, cluster.node]) {
        for (const [path, body] of harmfulRequests) {
          await page.evaluate(attack, { target, path, body: JSON.stringify(body) })
        }
        // A site that could frame these pages could trick the operator into clicking their buttons. If the
        // browser refuses, the frame shows an error page, which has another URL.
        for (const framedUrl of [`${target}/`, `${target}/docs`]) {
          await addFrame(page, framedUrl)
          expect(page.frames().map((frame) => frame.url())).not.toContain(framedUrl)
        }
      }
      await page.close()
    }

    // Try DNS rebinding: the hostile site lets its own name resolve to the cluster's address. The browser
    // then takes both for the same site, so the servers must refuse the unknown host name.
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
