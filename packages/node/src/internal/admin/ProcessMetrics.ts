/**
 * Adds Prometheus's standard metrics of a process to `/metrics`. They are appended as text, and not
 * registered with Effect. Otherwise a program that serves both Effect's registry and prom-client's metrics on
 * one page would list each of these names twice.
 */
import * as Result from "effect/Result"

/** Appends the metrics to the text of `/metrics`, except those that the application has registered itself. */
export const addProcessMetrics = (text: string): string => {
  // On Linux, `memoryUsage` opens a file, so it throws if the process is out of file descriptors. The node
  // must then still serve its other metrics.
  const memory = Result.getOrUndefined(Result.try(() => process.memoryUsage()))
  const gauges = [
    ["process_start_time_seconds", "Unix time at which the process started", performance.timeOrigin / 1000],
    ["process_resident_memory_bytes", "Resident memory of the process", memory?.rss],
    ["nodejs_heap_size_used_bytes", "Used part of the JavaScript heap", memory?.heapUsed]
  ] as const
  const isRegistered = (name: string) => text.includes(`# TYPE ${name} `)
  const added = gauges
    .filter(([name, , value]) => value !== undefined && !isRegistered(name))
    .map(([name, help, value]) => `# HELP ${name} ${help}\n# TYPE ${name} gauge\n${name} ${value}\n`)
  return text + added.join("")
}
