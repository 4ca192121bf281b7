/** The program of a runner for `search.process.test.ts`. Its simulations misbehave from seed 3 on. */
import { setTimeout } from "node:timers/promises"
import type { Order } from "./RunnerProcess.ts"

let runsInProcess = 0

const findFailure = async ({ name, seed, trace }: Order): Promise<string | undefined> => {
  runsInProcess += 1
  if (seed < 3) return undefined
  if (name === "fails") return trace ? "Safety: broken\nthe trace" : "Safety: broken"
  if (name === "leaks" && runsInProcess > 1) return "Safety: broken"
  if (name === "loops") while (true);
  // This is how the operating system ends a process that has used up the memory.
  if (name === "dies") process.kill(process.pid, "SIGKILL")
  return setTimeout(1, undefined)
}

process.on("message", (order: Order) => void findFailure(order).then((failure) => process.send!({ failure })))
