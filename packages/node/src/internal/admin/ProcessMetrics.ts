/**
 * Adds Prometheus's standard metrics of a process to `/metrics`. They are appended as text, and not
 * registered with Effect. Otherwise a program that serves both Effect's registry and prom-client's metrics on
 * one page would list each of these names twice.
 */
import * as Result from "effect/Result"
import * as Struct from "effect/Struct"

/** The description of each gauge, by its name. */
export const processGauges = {
  process_start_time_seconds: "Unix time at which the process started",
  process_resident_memory_bytes: "Resident memory of the process",
  nodejs_heap_size_used_bytes: "Used part of the JavaScript heap"
}

/** Appends the metrics to the text of `/metrics`, except those that the application has registered itself. */
export const addProcessMetrics = (text: string): string => {
  // On Linux, `memoryUsage` opens a file, so it throws if the process is out of file descriptors. The node
  // must then still serve its other metrics.
  const memory = Result.getOrUndefined(Result.try(() => process.memoryUsage()))
  const values: Record<keyof typeof processGauges, number | undefined> = {
    process_start_time_seconds: performance.timeOrigin / 1000,
    process_resident_memory_bytes: memory?.rss,
    nodejs_heap_size_used_bytes: memory?.heapUsed
  }
  const isRegistered = (name: string) => text.includes(`# TYPE ${name} `)
  const added = Struct.keys(processGauges)
    .filter((name) => values[name] !== undefined && !isRegistered(name))
    .map((name) => `# HELP ${name} ${processGauges[name]}\n# TYPE ${name} gauge\n${name} ${values[name]}\n`)
  return text + added.join("")
}
