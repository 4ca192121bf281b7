/**
 * Prometheus's standard metrics of a process. They stay out of Effect's registry, because a program that
 * serves that registry and prom-client's metrics on one page would have each name twice.
 */
import * as Result from "effect/Result"

/** Appends the metrics to the text of `/metrics`, except those that the application has registered itself. */
export const addProcessMetrics = (text: string): string => {
  // On Linux this opens a file. A node that is out of file descriptors must still serve its other metrics.
  const memory = Result.getOrUndefined(Result.try(() => process.memoryUsage()))
  const gauges = [
    ["process_start_time_seconds", "Unix time at which the process started", performance.timeOrigin / 1000],
    ["process_resident_memory_bytes", "Resident memory of the process", memory?.rss],
    ["nodejs_heap_size_used_bytes", "Used part of the JavaScript heap", memory?.heapUsed]
  ] as const
  const added = gauges
    .filter(([name, , value]) => value !== undefined && !text.includes(`# TYPE ${name} `))
    .map(([name, help, value]) => `# HELP ${name} ${help}\n# TYPE ${name} gauge\n${name} ${value}\n`)
  return text + added.join("")
}
