/**
 * `requests.hunt.ts` preloads this file into the process of each node. It makes the node believe that it runs
 * in a container with 1 GiB of memory, although nothing enforces that limit. It also keeps writing two
 * measurements to the file `$USAGE_FILE`, as JSON: the peak RSS, and the longest block of the event loop.
 */
import { renameSync, writeFileSync } from "node:fs"
import { monitorEventLoopDelay } from "node:perf_hooks"

const file = process.env["USAGE_FILE"]!

process.constrainedMemory = () => 1024 * 1024 * 1024

const startupMillis = 3000
const reportIntervalMillis = 200

const delay = monitorEventLoopDelay({ resolution: 5 })
// Loading the modules blocks the event loop too, and does not count.
setTimeout(() => delay.enable(), startupMillis).unref()

setInterval(() => {
  // Node reports `maxRSS` in KiB, and the delay in nanoseconds.
  const usage = { peakBytes: process.resourceUsage().maxRSS * 1024, longestBlockMillis: delay.max / 1e6 }
  // The rename is atomic, so the test never reads half a file.
  writeFileSync(`${file}.next`, JSON.stringify(usage))
  renameSync(`${file}.next`, file)
}, reportIntervalMillis).unref()
