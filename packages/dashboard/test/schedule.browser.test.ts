/** The dashboard on a node with two state machines, one of which has a job that fails. */
import { RaftStorage, RaftTransport, StateMachine } from "@effect-raft/core"
import { NodeHttp } from "@effect-raft/node"
import * as Layer from "effect/Layer"
import * as Logger from "effect/Logger"
import * as ManagedRuntime from "effect/ManagedRuntime"
import * as Effect from "effect/Effect"
import { layerFailingJobs, Orders, Visits } from "../../../apps/demo/test/machines/Machines.ts"
import * as Dashboard from "../src/Dashboard.ts"
import { checkAccess, it, phone } from "./browser/Browser.ts"

it("the page shows the schedule of each machine, and the error of a failing job", async ({
  onTestFinished,
  open
}) => {
  const node = ManagedRuntime.make(
    Layer.merge(Dashboard.layer, layerFailingJobs).pipe(
      Layer.provideMerge(NodeHttp.layer({ listen: "127.0.0.1:0" })),
      Layer.provideMerge(StateMachine.layer([Orders, Visits], { nodeId: "n1", members: { n1: "memory:1" } })),
      Layer.provide([RaftTransport.layerMemory, RaftStorage.layerMemory, Logger.layer([])])
    )
  )
  onTestFinished(() => node.dispose())
  await node.runPromise(Orders.use((orders) => orders.Place({ card: "4242" })))

  const page = await open(await node.runPromise(NodeHttp.Server.use(({ url }) => Effect.succeed(url))))
  const row = (name: string) => page.locator(".machines li", { hasText: name })
  await row(Visits.key).getByText("nothing scheduled").waitFor()
  for (const text of [/^3 scheduled, \d+ B of 8 MiB$/, "Charge is overdue by", "the card 4242 was declined"])
    await row(Orders.key).getByText(text).waitFor()
  await checkAccess(page)
  await page.setViewportSize(phone)
  await checkAccess(page)
  await page.close()
})
