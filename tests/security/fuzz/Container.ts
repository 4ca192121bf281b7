/**
 * Loaded before a node: tells it that it runs in a container of 1 GiB, and records its peak RSS and the
 * longest block of its event loop in the file `$USAGE_FILE`.
 */
import { renameSync, writeFileSync } from "node:fs"
import { monitorEventLoopDelay } from "node:perf_hooks"

const file = process.env["USAGE_FILE"]!

process.constrainedMemory = () => 1024 * 1024 * 1024

const delay = monitorEventLoopDelay({ resolution: 5 })
// Loading the modules blocks the event loop too, and does not count.
setTimeout(() => delay.enable(), 3000).unref()

setInterval(() => {
  const usage = { peakBytes: process.resourceUsage().maxRSS * 1024, longestBlockMillis: delay.max / 1e6 }
  writeFileSync(`${file}.next`, JSON.stringify(usage))
  renameSync(`${file}.next`, file)
}, 200).unref()
