/** The page with all groups of a node. */
import * as Overview from "@effect-raft/dashboard/internal/Overview"
import type * as Admin from "@effect-raft/node/Admin"
import { assert, it } from "@effect/vitest"

it("names and URLs cannot become markup", () => {
  const markup = '"><script>'
  const health = { state: "Healthy", lagMillis: 0 }
  const status = { groupId: markup, leader: markup, term: 1, health } as Admin.Status
  const groups = [{ url: `http://127.0.0.1:7102/${markup}`, status, down: [markup] }]
  assert.notInclude(Overview.render(markup, { groups, leaders: [{ nodeId: markup, groups: 1 }] }), "<script")
})

it("a group that does not answer counts as unhealthy, and its problem cannot become markup", () => {
  const groups = [{ url: "http://127.0.0.1:7102", status: null, problem: "<script>", down: [] }]
  const page = Overview.render("n1", { groups, leaders: [] })
  assert.include(page, "1 of 1 group unhealthy")
  assert.include(page, "http://127.0.0.1:7102 does not answer: &#60;script&#62;")
})
