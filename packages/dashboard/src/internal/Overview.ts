/**
 * The page with all groups of a node. It is a table without scripts, so the server renders it and the browser reloads it.
 */
import { createHash } from "node:crypto"
import * as Admin from "@effect-raft/node/Admin"
import type * as NodeHttp from "@effect-raft/node/NodeHttp"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as HttpServerResponse from "effect/http/HttpServerResponse"

/** The colours are those of `page/picture/look.css`. */
const style = `
:root { color-scheme: light dark; font: 15px/1.5 "Segoe UI", system-ui, sans-serif; font-variant-numeric: tabular-nums }
body { max-width: 900px; margin: 0 auto; padding: 14px 16px 40px; color: light-dark(#12201c, #e8efec); background: light-dark(#f1f4f3, #0c1412) }
a { color: inherit }
header { display: flex; gap: 22px }
header span, th, dt { color: light-dark(#52635d, #9db0a9); font-weight: 400 }
h1 { margin: 36px 0 20px; font-size: clamp(27px, 4vw, 50px); line-height: 1.06; letter-spacing: -0.022em }
dl { display: flex; flex-wrap: wrap; gap: 8px 40px; margin: 0 0 28px }
dd { margin: 0; font-size: 22px; font-weight: 700 }
table { width: 100%; border-collapse: collapse; border-radius: 6px; background: light-dark(#ffffff, #13201c) }
th, td { padding: 9px clamp(6px, 2vw, 20px); text-align: left }
td { border-top: 1px solid light-dark(#e4eae8, #1d2c27) }
.bad { color: light-dark(#c8102e, #ff6b6b) }
td[colspan] { overflow-wrap: anywhere }
`

const headers = {
  "content-security-policy": `default-src 'none'; style-src 'sha256-${createHash("sha256").update(style).digest("base64")}'; base-uri 'none'; form-action 'none'; frame-ancestors 'none'`,
  "cache-control": "no-store",
  "referrer-policy": "no-referrer",
  "x-content-type-options": "nosniff"
}

const escape = (text: string): string => text.replaceAll(/[&<>"']/g, (sign) => `&#${sign.codePointAt(0)};`)

const groupsText = (count: number): string => `${count} ${count === 1 ? "group" : "groups"}`

const rowOf = ({ down, problem = "", status, url }: Admin.Overview["groups"][number]): string => {
  if (status === null)
    return `<tr><td colspan="6" class="bad">${escape(`${url} does not answer: ${problem}`)}</td></tr>`
  const { groupId, health, leader, term } = status
  const cell = (text: string, isGood = true) => `<td${isGood ? "" : ' class="bad"'}>${escape(text)}</td>`
  return [
    `<tr><td><a href="${escape(url.replace(/\/*$/, "/"))}">${escape(groupId)}</a></td>`,
    cell(leader ?? "none", leader !== null),
    cell(String(term)),
    cell(health.state, health.state === "Healthy"),
    cell(health.lagMillis === null ? "unknown" : `${health.lagMillis} ms`),
    cell(down.join(", ") || "none", down.length === 0),
    "</tr>"
  ].join("")
}

export const render = (nodeId: string, { groups, leaders }: Admin.Overview): string => {
  const troubled = groups.filter(
    ({ down, status }) =>
      status === null || status.leader === null || down.length > 0 || status.health.state !== "Healthy"
  ).length
  const verdict =
    troubled === 0
      ? `${groupsText(groups.length)}, all healthy`
      : `${troubled} of ${groupsText(groups.length)} unhealthy`
  return `<!doctype html>
<html lang="en">
<meta charset="utf-8">
<meta name="viewport" content="width=device-width, initial-scale=1">
<meta http-equiv="refresh" content="3">
<title>${verdict} · ${escape(nodeId)}</title>
<style>${style}</style>
<header><b>effect-raft</b><span>all groups, seen from ${escape(nodeId)}</span></header>
<main>
<h1${troubled === 0 ? "" : ' class="bad"'}>${verdict}</h1>
<dl>${leaders.map((node) => `<div><dt>${escape(node.nodeId)} leads</dt><dd>${groupsText(node.groups)}</dd></div>`).join("")}</dl>
<table>
<tr><th>Group</th><th>Leader</th><th>Term</th><th>Health</th><th>Lag</th><th>Down</th></tr>
${groups.map(rowOf).join("\n")}
</table>
</main>
</html>`
}

export const page = (nodeId: string, { client, groups }: NodeHttp.Server["Service"]) =>
  Admin.overviewOf(groups).pipe(
    Effect.map((overview) =>
      HttpServerResponse.text(render(nodeId, overview), { contentType: "text/html; charset=utf-8", headers })
    ),
    Effect.provide(Layer.fresh(client))
  )
